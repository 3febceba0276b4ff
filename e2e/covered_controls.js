// Lists the visible controls that a click on their middle would miss: as the page stands, with menus open,
// and with a row selected.
() => {
  const CONTROLS = "a[href], button, input, select, textarea, summary";
  const scope = document.querySelector("dialog[open]") ?? document;
  const covered = new Map();

  function describe(element) {
    const name = element.ariaLabel || element.labels?.[0]?.textContent || element.textContent;
    return `${element.localName} "${name.replace(/\s+/g, " ").trim().slice(0, 40)}"`;
  }

  // The middle of the control's first line, without the parts that its ancestors cut off.
  function middle(control) {
    let { left, top, right, bottom } = [...control.getClientRects()].find((box) => box.width && box.height) ?? {};
    for (let parent = control.parentElement; parent; parent = parent.parentElement) {
      if (getComputedStyle(parent).overflowX !== "hidden") continue;
      const box = parent.getBoundingClientRect();
      [left, top] = [Math.max(left, box.left), Math.max(top, box.top)];
      [right, bottom] = [Math.min(right, box.right), Math.min(bottom, box.bottom)];
    }
    return right - left > 1 && bottom - top > 1 ? [(left + right) / 2, (top + bottom) / 2] : null;
  }

  // An open menu may cover the controls outside it.
  function check(state, menu) {
    for (const control of scope.querySelectorAll(CONTROLS)) {
      if (!control.checkVisibility() || control.matches(".skip") || !middle(control)) continue;
      const hit = () => document.elementFromPoint(...middle(control));
      const isReached = () => control.contains(hit()) || (menu?.contains(hit()) && !menu.contains(control));
      if (isReached()) continue;
      control.scrollIntoView({ block: "center", inline: "center" });
      if (isReached()) continue;
      const cover = hit() ? describe(hit().closest(CONTROLS) ?? hit()) : "the edge of the window";
      if (!covered.has(control)) covered.set(control, `${describe(control)} is behind ${cover}${state}`);
    }
    scrollTo(0, 0);
  }

  const folds = scope.querySelectorAll("details:not(.menu, [open])");
  folds.forEach((fold) => (fold.open = true));
  check("");
  const menus = [...scope.querySelectorAll(".menu")].filter((menu) => menu.checkVisibility());
  const middleRowMenus = menus.filter((menu) => menu.closest("tr, li")).slice(1, -1);
  for (const menu of menus.filter((menu) => !middleRowMenus.includes(menu))) {
    menu.open = true;
    check(` with ${describe(menu.firstElementChild)} open`, menu.querySelector(".sheet"));
    menu.open = false;
  }
  const checkbox = scope.querySelector("[data-select-row]");
  if (checkbox) {
    checkbox.click();
    check(" with a row selected");
    checkbox.click();
  }
  folds.forEach((fold) => (fold.open = false));
  return [...covered.values()];
}
