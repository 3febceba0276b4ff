// Toasts. Other scripts show one by dispatching the event `toast` on the document.
"use strict";
(() => {
  const SHOWN_MS = 8000;
  const region = document.getElementById("toasts");
  if (!region) return;

  function toast(tone, text) {
    const box = document.createElement("div");
    box.className = tone === "bad" ? "toast bad" : "toast";
    box.dataset.tone = tone;
    const words = document.createElement("span");
    words.textContent = text;
    const dismiss = document.createElement("button");
    dismiss.type = "button";
    dismiss.className = "btn ghost s";
    dismiss.dataset.dismiss = "";
    dismiss.textContent = "Close";
    box.append(words, dismiss);
    region.append(box);
  }

  // Toasts with Undo stay until they are closed, and errors until then or until the next action.
  function expire(box) {
    if (box.dataset.tone === "bad" || "stays" in box.dataset || box.dataset.expires) return;
    box.dataset.expires = "yes";
    const leave = () => (box.matches(":hover, :focus-within") ? setTimeout(leave, 1000) : box.remove());
    setTimeout(leave, SHOWN_MS);
  }

  // A modal dialog covers the toasts, so errors move into it.
  function arrive() {
    const dialog = document.querySelector("dialog:modal");
    for (const box of region.querySelectorAll(".toast")) {
      if (dialog && box.dataset.tone === "bad" && !box.dataset.expires) {
        box.setAttribute("role", "alert");
        dialog.prepend(box);
      } else expire(box);
    }
  }
  arrive();
  new MutationObserver(arrive).observe(region, { childList: true });
  document.addEventListener(
    "close",
    (event) => {
      for (const box of event.target.querySelectorAll(":scope > .toast")) {
        box.dataset.expires = "no";
        region.append(box);
      }
    },
    true,
  );

  document.addEventListener("toast", (event) => toast(event.detail.tone, event.detail.text));
  document.addEventListener("click", (event) => {
    const dismiss = event.target.closest("[data-dismiss]");
    if (dismiss) dismiss.closest(".toast").remove();
  });

  document.addEventListener("htmx:error", (event) => {
    const { ctx } = event.detail;
    if (!ctx) return;
    const sent = ctx.request?.method && ctx.request.method !== "GET";
    toast(
      "bad",
      sent
        ? "The server is not answering. Check whether the action ran before you repeat it."
        : "The server is not answering. Try again in a moment.",
    );
  });

  // An answer that is not the console's own (a proxy's error or login page) must not replace a part of the page.
  document.addEventListener("htmx:after:request", (event) => {
    const { ctx } = event.detail;
    if (ctx.hx?.redirect || ctx.hx?.refresh) return;
    // The server has taken an action, so earlier errors are outdated. The toasts of this answer come afterwards.
    if (ctx.request.method !== "GET" && ctx.response.raw.ok && ctx.text.includes('id="toasts"')) {
      for (const box of document.querySelectorAll('.toast[data-tone="bad"]')) box.remove();
    }
    const wanted = ctx.hx?.reselect ?? ctx.select;
    const fits = wanted?.startsWith("#")
      ? ctx.text.includes(`id="${wanted.slice(1)}"`)
      : ctx.response.status < 400 || ctx.hx?.retarget;
    if (fits) return;
    event.preventDefault();
    const id = ctx.response.headers.get("x-request-id");
    toast(
      "bad",
      `Unexpected response (status ${ctx.response.status}). Reload the page.` +
        (id ? ` Reference ${id}.` : ""),
    );
  });
})();
