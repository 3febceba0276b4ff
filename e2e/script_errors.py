"""Records script errors in any browser. WebDriver cannot read them, so a proxy adds a script to each page."""

import threading
from collections.abc import Iterator
from contextlib import closing, contextmanager, suppress
from http.client import HTTPConnection, HTTPException
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import urlsplit

from tests.support import free_port

TAKE_ERRORS = "() => takeErrors()"
"""Returns the errors of all pages since the last call, one a line. It fails on a page without the script."""
_PATH = "/record-errors.js"
_SCRIPT = b"""{
  const record = (text) => (sessionStorage.errors = `${sessionStorage.errors ?? ""}${location.pathname}: ${text}\\n`);
  addEventListener("error", (event) => record(event.message));
  addEventListener("unhandledrejection", (event) => record(event.reason));
  addEventListener("securitypolicyviolation", (event) => record(`CSP: ${event.violatedDirective}`));
  window.takeErrors = () => {
    const { errors } = sessionStorage;
    sessionStorage.removeItem("errors");
    return errors;
  };
}"""


@contextmanager
def recording_errors(url: str) -> Iterator[str]:
    """Starts the proxy for the server at `url`. Returns the URL through it."""
    target = urlsplit(url)

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            if self.path == _PATH:
                self.send_response(200)
                self.send_header("Content-Type", "text/javascript")
                self.send_header("Cache-Control", "max-age=3600")
                self.end_headers()
                self.wfile.write(_SCRIPT)
                return
            # The browser ends an event stream by closing the connection.
            with suppress(ConnectionError, HTTPException), closing(HTTPConnection(target.netloc)) as server:
                self.forward(server)

        do_POST = do_GET

        def forward(self, server: HTTPConnection) -> None:
            del self.headers["Accept-Encoding"]
            body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
            server.request(self.command, self.path, body, dict(self.headers))
            response = server.getresponse()
            self.send_response_only(response.status)
            for name, value in response.getheaders():
                if name.lower() not in ("content-length", "transfer-encoding"):
                    self.send_header(name, value)
            self.end_headers()
            if response.headers.get_content_type() == "text/html" and "HX-Request" not in self.headers:
                self.wfile.write(response.read().replace(b"<head>", f'<head><script src="{_PATH}"></script>'.encode()))
            while chunk := response.read1():
                self.wfile.write(chunk)

        def log_message(self, *_: object) -> None:
            pass

    class Proxy(ThreadingHTTPServer):
        request_queue_size = 64  # a page asks for all its scripts at once

    with Proxy(("127.0.0.1", free_port()), Handler) as proxy:
        threading.Thread(target=proxy.serve_forever, daemon=True).start()
        try:
            yield f"http://127.0.0.1:{proxy.server_port}{target.path}"
        finally:
            proxy.shutdown()
