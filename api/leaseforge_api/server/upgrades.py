"""Keeps the body of a request that offers another protocol, as Java's HttpClient does with `Upgrade: h2c`.

The server speaks only HTTP/1.1, and may ignore the offer. But httptools ends such a request at its headers.
"""

import re
from collections.abc import Mapping

from uvicorn.protocols.http.httptools_impl import HttpToolsProtocol

from leaseforge.model.errors import BadInput, FieldProblem

_UNTIL_UPGRADE = re.compile(rb"([A-Z]+ \S+ HTTP/1\.[01]\r\n(?:[^\r\n]+\r\n)*?)[Uu]pgrade(?=:)")


class HttpProtocol(HttpToolsProtocol):
    """Hides the header `Upgrade` from the parser."""

    def data_received(self, data: bytes | memoryview) -> None:
        """Renames the header. Its length stays, so that no request can end at another place."""
        if b"pgrade:" in bytes(data) and (head := _UNTIL_UPGRADE.match(data)):
            data = head[1] + b"Ignored" + data[head.end() :]
        super().data_received(data)


def find_lost_body(headers: Mapping[bytes, bytes]) -> BadInput | None:
    """Returns the error for a request whose `Upgrade` was not hidden, as when its headers arrived in pieces."""
    has_body = b"transfer-encoding" in headers or headers.get(b"content-length", b"").strip(b"0 \t")
    if b"upgrade" not in headers or not has_body:
        return None
    fix = "Remove the header. In Java, choose HttpClient.Version.HTTP_1_1"
    return BadInput([FieldProblem("Upgrade", f"kept the server from reading the body, so nothing was done. {fix}")])
