// On wide screens, a click or Space on a row shows the job beside the list. Enter opens its page.
"use strict";
(() => {
  const wide = matchMedia("(min-width: 1180px)");
  const panel = () => document.getElementById("job-panel");
  const rowLink = (event) => wide.matches && event.target.closest("#jobs a.row");
  let request = null;

  function markRow() {
    const id = panel()?.firstElementChild?.dataset.row;
    for (const row of document.querySelectorAll("#jobs tbody tr")) row.ariaCurrent = row.id === id ? "true" : null;
  }

  async function show(link) {
    request?.abort();
    const { signal } = (request = new AbortController());
    const unmark = () => link.removeAttribute("data-busy");
    link.toggleAttribute("data-busy", true);
    signal.addEventListener("abort", unmark);
    try {
      const response = await fetch(`${link.href}/panel`, { signal, redirect: "error" });
      if (!response.ok) throw new Error(response.statusText);
      const text = await response.text();
      panel().replaceChildren();
      await htmx.swap({ text, sourceElement: document.body, target: panel(), swap: "beforeend" });
      markRow();
    } catch (error) {
      // The job's page explains a missing job or an ended session.
      if (error.name !== "AbortError") location.assign(link.href);
    }
    if (!signal.aborted) unmark();
  }

  function close() {
    request?.abort();
    panel()?.replaceChildren();
    document.querySelector("#jobs [aria-current] a.row")?.focus();
    markRow();
  }

  document.addEventListener("click", (event) => {
    if (event.target.closest("[data-close-panel]")) close();
    if (!rowLink(event) || event.detail !== 1 || event.ctrlKey || event.metaKey || event.shiftKey) return;
    event.preventDefault();
    show(rowLink(event));
  });
  document.addEventListener("keydown", (event) => {
    if (event.key === "Escape" && !document.querySelector("dialog[open]")) close();
    if (!rowLink(event) || event.ctrlKey || event.metaKey || event.altKey) return;
    if (event.key === " ") {
      event.preventDefault();
      show(rowLink(event));
    } else if (["j", "k"].includes(event.key) && panel().firstElementChild) {
      // keys.js has already moved the focus.
      show(document.activeElement);
    }
  });
  document.addEventListener("htmx:after:swap", markRow);
})();
