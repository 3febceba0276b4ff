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

  // Cancelling posts the form to its `data-on-cancel` URL, so the server can discard what it prepared.
  function discard(content) {
    const form = content.querySelector("[data-on-cancel]");
    if (!form) return;
    const body = new URLSearchParams(new FormData(form));
    const headers = { "HX-Request": "true", "HX-Current-URL": location.href };
    fetch(form.dataset.onCancel, { method: "POST", body, headers, redirect: "manual", keepalive: true }).catch(() => {});
  }

  // A dialog that is still on its way must not take the keys of a user who has turned to something else.
  // If the user asks for another dialog, `hx-sync` ends the earlier request.
  let opening = null;
  function cancelOpening() {
    // The answer to a POST names what the server has prepared, so that it can be discarded.
    if (opening?.request.method === "GET") opening.request.abort();
    opening = null;
  }
  document.addEventListener("htmx:before:request", ({ detail: { ctx } }) => ctx.target === dialog && (opening = ctx));
  document.addEventListener("click", ({ target }) => target.closest("a, button, summary, label") && cancelOpening(), true);
  document.addEventListener("focusin", ({ target }) => target.matches("input:not([type=checkbox]), select, textarea") && cancelOpening());
  document.addEventListener("keydown", ({ key }) => key === "Escape" && cancelOpening());
  document.addEventListener("htmx:after:request", (event) => {
    const { ctx } = event.detail;
    if (ctx.target !== dialog || ctx === opening) return;
    event.preventDefault();
    discard(new DOMParser().parseFromString(ctx.text, "text/html"));
  });

  // An answer that asks again belongs to the form that was sent. It must not replace a later dialog.
  document.addEventListener("htmx:after:request", (event) => {
    const { sourceElement: form, hx } = event.detail.ctx;
    if (!["#confirm", "#dialog"].includes(hx?.retarget)) return;
    if (dialog.open ? dialog.contains(form) : form.isConnected) return;
    event.preventDefault();
    const title = form.querySelector("h1")?.textContent;
    const text = `${title ? `“${title}”` : "Your earlier action"} did not go through. Try it again to see why.`;
    document.dispatchEvent(new CustomEvent("toast", { detail: { tone: "bad", text } }));
  });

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
  dialog.addEventListener("submit", ({ target }) => !target.matches("[hx-get], [hx-post]") && dialog.close());
  document.addEventListener("htmx:after:request", ({ detail: { ctx } }) => {
    if (ctx.hx?.redirect && ctx.request.method === "GET" && dialog.contains(ctx.sourceElement)) dialog.close();
  });
  dialog.addEventListener("close", () => {
    // This event comes later than the closing. The next dialog may be open by then.
    if (dialog.open) return;
    if (!isSubmitted) discard(dialog);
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
