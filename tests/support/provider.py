"""A provider's API on 127.0.0.1. Outside `serving`, its port refuses connections."""

import threading
from collections.abc import Iterator
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler
from socketserver import ThreadingTCPServer


class _Handler(BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(204)
        self.end_headers()

    def log_message(self, *_):
        pass


class _Server(ThreadingTCPServer):
    allow_reuse_address = True
    request_queue_size = 128


@contextmanager
def serving(port: int) -> Iterator[None]:
    """Answers each GET on this port with 204."""
    with _Server(("127.0.0.1", port), _Handler) as server:
        threading.Thread(target=server.serve_forever).start()
        try:
            yield
        finally:
            server.shutdown()
