// Ignores the second click of a double click, and marks a control while the server answers it.
// It loads before the page is drawn, because the second click can arrive on the page that the first one opened.
"use strict";
(() => {
  // Both clicks count if they hit the same kind of these controls.
  const REPEATABLE = ["a[rel=prev], a[rel=next]", "label, input, select, textarea"];
  const kindOf = (target) => REPEATABLE.find((selector) => target.closest(selector));
  const isIgnored = ({ detail, target }) => detail > 1 && kindOf(target) !== sessionStorage.getItem("first click");
  let firstTarget = null;

  document.addEventListener("mousedown", (event) => {
    if (event.detail === 1) {
      firstTarget = event.target;
      sessionStorage.setItem("first click", kindOf(event.target) ?? "");
    }
    // On the same element, it selects a word. On another, it would take the focus from a new dialog.
    if (isIgnored(event) && event.target !== firstTarget) event.preventDefault();
  });
  document.addEventListener(
    "click",
    (event) => {
      if (!isIgnored(event)) return;
      event.preventDefault();
      event.stopImmediatePropagation();
    },
    true,
  );

  // A live update would remove htmx's own class. `morphIgnore` keeps this attribute.
  function markBusy({ sourceEvent, sourceElement }, isBusy) {
    if (!["click", "submit"].includes(sourceEvent?.type)) return;
    (sourceEvent.submitter ?? sourceElement).toggleAttribute("data-busy", isBusy);
  }
  document.addEventListener("htmx:before:request", (event) => markBusy(event.detail.ctx, true));
  document.addEventListener("htmx:finally:request", (event) => markBusy(event.detail.ctx, false));
})();
