// Focus, menus, copy buttons, time fields, self-submitting fields and the theme switch.
"use strict";
(() => {
  const byId = (id) => document.getElementById(id);

  // When an update removes the focused row, the next row gets the focus.
  let focused = null;
  let following = "";
  document.addEventListener("focusin", (event) => {
    focused = event.target;
    following = focused.closest("tr[id]")?.nextElementSibling?.id ?? "";
  });
  document.addEventListener("htmx:after:swap", () => {
    if (!focused || focused.isConnected || document.activeElement !== document.body) return;
    const next = following && byId(following)?.querySelector("a[href], button");
    (next || byId("main"))?.focus({ preventScroll: !next });
  });

  // The error of a refused form can be far from its button and from its first field.
  function showFirstError(content) {
    const field = content?.querySelector("[aria-invalid=true]");
    field?.focus({ preventScroll: true });
    field?.parentElement.scrollIntoView({ block: "center" });
  }
  showFirstError(document);
  // On the window, so that a dialog has opened first.
  addEventListener("htmx:after:swap", ({ detail: { ctx } }) => {
    if (ctx.response?.raw.ok !== false) return;
    showFirstError(typeof ctx.target === "string" ? document.querySelector(ctx.target) : ctx.target);
  });

  // On a phone the tabs of Jobs and Admin scroll sideways.
  for (const tab of document.querySelectorAll("#states [aria-current], .titles > h1")) {
    tab.parentElement.scrollLeft = tab.offsetLeft - (tab.parentElement.clientWidth - tab.offsetWidth) / 2;
  }

  const toast = (tone, text) => document.dispatchEvent(new CustomEvent("toast", { detail: { tone, text } }));

  document.addEventListener("click", (event) => {
    const copy = event.target.closest("[data-copy]");
    if (copy) {
      // Browsers offer the clipboard only over HTTPS and on localhost.
      (navigator.clipboard?.writeText(copy.dataset.copy) ?? Promise.reject()).then(
        () => toast("good", "Copied."),
        () => toast("bad", "The browser did not allow copying."),
      );
    }
    const preset = event.target.closest("[data-fill]");
    if (preset) byId(preset.dataset.fill).value = preset.value;
    document.querySelectorAll("details.menu[open]").forEach((menu) => {
      if (!menu.contains(event.target)) menu.open = false;
    });
  });
  document.addEventListener("htmx:before:request", (event) => {
    const menu = event.target.closest?.("details.menu");
    if (!menu) return;
    menu.open = false;
    menu.querySelector("summary").focus();
  });
  document.addEventListener("keydown", (event) => {
    if (event.key !== "Escape") return;
    document.querySelectorAll("details.menu[open]").forEach((menu) => {
      menu.open = false;
      menu.querySelector("summary").focus();
    });
  });

  // CSS cannot tell whether a date or time field is empty.
  function markEmptyTimes() {
    for (const field of document.querySelectorAll("input[type=datetime-local], input[type=time]")) {
      field.toggleAttribute("data-empty", !field.value && !field.validity.badInput);
    }
  }
  for (const type of ["pageshow", "htmx:after:swap", "input", "focusout", "click"]) addEventListener(type, markEmptyTimes);

  document.addEventListener("change", ({ target }) => target.matches("[data-submit]") && target.form.requestSubmit());

  // The theme changes at once; the form only has to be saved.
  document.querySelector("[data-theme-form]")?.addEventListener("submit", (event) => {
    const chosen = event.submitter;
    if (!chosen) return;
    event.preventDefault();
    document.documentElement.dataset.theme = chosen.value;
    for (const button of chosen.parentElement.children) button.setAttribute("aria-pressed", String(button === chosen));
    const body = new URLSearchParams(new FormData(event.target, chosen));
    fetch(event.target.action, { method: "POST", body, redirect: "manual" }).catch(() =>
      toast("bad", "The theme could not be saved."),
    );
  });
})();
