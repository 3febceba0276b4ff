// Starts Swagger UI. It keeps the token in memory and sends it only to this server.
"use strict";

const container = document.getElementById("api");
const root = document.documentElement;
const system = window.matchMedia("(prefers-color-scheme: dark)");
// Swagger UI's dark mode follows the console's theme.
const followTheme = () =>
  root.classList.toggle("dark-mode", root.dataset.theme === "dark" || (root.dataset.theme !== "light" && system.matches));
followTheme();
system.addEventListener("change", followTheme);
new MutationObserver(followTheme).observe(root, { attributeFilter: ["data-theme"] });
window.SwaggerUIBundle({
  url: container.dataset.document,
  domNode: container,
  deepLinking: true,
  defaultModelsExpandDepth: 0,
  // Drawing all endpoints at once takes seconds.
  docExpansion: "none",
  filter: true,
  persistAuthorization: false,
  // The default sends a request to an external validator.
  validatorUrl: null,
});
