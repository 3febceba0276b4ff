// Row selection. The form [data-selection] appears when rows are selected, and [data-selected-count] shows their number.
// The checkbox [data-select-all="1204"] selects all matches, also those on other pages.
// A button shows if its [data-for-states] has one of the [data-states] of the selection, and its [data-hidden-by] has none.
"use strict";
(() => {
  const find = (selector) => document.querySelector(selector);
  const rows = () => [...document.querySelectorAll("[data-select-row]")];
  const check = (boxes, isChecked) => boxes.forEach((box) => (box.checked = isChecked));
  let anchor = null;

  function showActions(states) {
    if (!states.length) return;
    for (const button of document.querySelectorAll("[data-for-states]")) {
      const fits = button.dataset.forStates.split(" ").some((state) => states.includes(state));
      button.hidden = !fits || states.includes(button.dataset.hiddenBy);
    }
  }

  function update() {
    const all = find("[data-select-all]:checked");
    if (all) check(rows(), true);
    const selected = rows().filter((box) => box.checked);
    const page = find("[data-select-page]");
    if (page) {
      page.checked = selected.length > 0 && selected.length === rows().length;
      page.indeterminate = selected.length > 0 && !page.checked;
    }
    const count = all ? Number(all.dataset.selectAll) : selected.reduce((sum, box) => sum + Number(box.dataset.selectRow), 0);
    const text = all && !count ? "All" : count.toLocaleString("en");
    const bar = find("[data-selection]");
    // live.js skips a list with selected rows, so the list has to catch up now.
    if (bar?.hasAttribute("data-active") && !selected.length) document.dispatchEvent(new Event("live:restart"));
    bar?.toggleAttribute("data-active", selected.length > 0);
    showActions((all ? [all, ...selected] : selected).flatMap((box) => box.dataset.states.split(" ")).filter(Boolean));
    for (const label of document.querySelectorAll("[data-selected-count]")) {
      if (label.textContent !== text) label.textContent = text;
    }
  }

  document.addEventListener("click", ({ target, shiftKey }) => {
    if (target.matches("[data-select-row]")) {
      const ends = [rows().indexOf(anchor), rows().indexOf(target)];
      if (shiftKey && ends[0] >= 0) check(rows().slice(Math.min(...ends), Math.max(...ends) + 1), target.checked);
      anchor = target;
    } else if (target.matches("[data-select-page], [data-select-all]")) {
      check(rows(), target.checked);
    } else return;
    if (!target.checked) check(document.querySelectorAll("[data-select-all]"), false);
    update();
  });
  document.addEventListener("reset", () => setTimeout(update));
  // A confirmed action ends the selection. Its rows may still be there, and would keep the list paused.
  document.addEventListener("htmx:after:swap", ({ detail: { ctx } }) => {
    const isNextDialog = ctx.target === "#dialog" || ctx.target?.id === "dialog";
    if (ctx.sourceElement?.id === "confirm" && ctx.response?.raw.ok && !isNextDialog) find("[data-selection]")?.reset();
    update();
  });
  window.addEventListener("pageshow", update);
})();
