// Reloads an error page as soon as the server can answer it again.
(() => {
  "use strict";

  const INTERVAL_MS = 3000;
  const UNAVAILABLE = [502, 503, 504];

  async function check() {
    const response = await fetch(location.href, { redirect: "manual" }).catch(() => null);
    if (response && !UNAVAILABLE.includes(response.status)) location.reload();
    else setTimeout(check, INTERVAL_MS);
  }

  setTimeout(check, INTERVAL_MS);
})();
