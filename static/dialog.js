// Opens confirmation pages as a modal dialog.
"use strict";
(() => {
  const dialog = document.getElementById("dialog");
  let isSubmitted = false;

  // A reason that was typed before the session expired returns when the same dialog opens again.
  const reason = () => dialog.querySelector("[name=reason]");
  const draftKey = () => `reason ${location.pathname} ${dialog.querySelector("h1").textContent.replace(/[\d,]/g, "")}`;
  function saveDraft() {
    if (reason()?.value) sessionStorage.setItem(draftKey(), reason().value);
  }
  function restoreDraft() {
    if (!reason()) return;
    reason().value ||= sessionStorage.getItem(draftKey()) ?? "";
    sessionStorage.removeItem(draftKey());
  }
  document.addEventListener("session:expired", saveDraft);
  document.addEventListener("htmx:before:response", (event) => event.detail.ctx.response.status === 401 && saveDraft());

  // A confirmation fetched by a link opens as a dialog; a successful submit closes it.
  document.addEventListener("htmx:after:swap", (event) => {
    const { ctx } = event.detail;
    const isDialog = ctx.target === dialog || ctx.target === "#dialog"; // HX-Retarget leaves a selector
    if (isDialog || ctx.response?.raw.ok === false) isSubmitted = false;
    if (isDialog && dialog.childElementCount) {
      if (!dialog.open) dialog.showModal();
      dialog.querySelector("[autofocus]")?.focus();
      restoreDraft();
    } else if (dialog.open && ctx.response?.raw.ok && dialog.contains(ctx.sourceElement)) {
      dialog.close();
    }
  });
  dialog.addEventListener("submit", () => (isSubmitted = true), true);
  // A download leaves the page as it is.
  dialog.addEventListener("submit", ({ target }) => target.method === "get" && dialog.close());
  // Cancelling posts the form to its `data-on-cancel` URL, so the server can discard what it prepared.
  dialog.addEventListener("close", () => {
    // This event comes later than the closing. The next dialog may be open by then.
    if (dialog.open) return;
    const form = dialog.querySelector("[data-on-cancel]");
    if (form && !isSubmitted) {
      const body = new URLSearchParams(new FormData(form));
      const headers = { "HX-Request": "true", "HX-Current-URL": location.href };
      fetch(form.dataset.onCancel, { method: "POST", body, headers, redirect: "manual", keepalive: true }).catch(() => {});
    }
    dialog.replaceChildren();
  });

  // The dialog is also the target of its padding, its scrollbar, and a drag across its edge.
  function isOnBackdrop({ target, clientX: x, clientY: y }) {
    if (!target.matches("dialog:modal")) return false;
    const { left, right, top, bottom } = target.getBoundingClientRect();
    return x < left || x > right || y < top || y > bottom;
  }
  let hasPressedBackdrop = false;
  document.addEventListener("mousedown", (event) => (hasPressedBackdrop = isOnBackdrop(event)));
  document.addEventListener("click", (event) => {
    const open = event.target.closest("dialog:modal");
    if (open && ((hasPressedBackdrop && isOnBackdrop(event)) || event.target.closest("[data-close]"))) {
      event.preventDefault();
      open.close();
    }
  });
})();
