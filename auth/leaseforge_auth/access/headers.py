"""Reads a request header without building Litestar's Request. For code that runs on every request."""

from litestar.types import Scope


def first_header(scope: Scope, name: bytes) -> str:
    """Returns the first value of the header with this lower-case name, "" if there is none."""
    for sent_name, value in scope["headers"]:
        if sent_name == name:
            return value.decode("latin-1")
    return ""
