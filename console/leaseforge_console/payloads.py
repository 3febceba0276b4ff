"""Formats payloads and results for display: indented, truncated and with secrets masked.

The content is untrusted. Numbers keep their digits. Only the displayed part is decoded, so large payloads are cheap.
"""

import json
import re
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from functools import lru_cache

import msgspec

from leaseforge.model import redaction
from leaseforge.model.redaction import is_secret, redacted_text
from leaseforge_control.masking import is_json

MASK = "••••••"
MAX_LINES = 400
MAX_CHARS = 24_000
MAX_DEPTH = 24
_MAX_STRING = 2_000
_MAX_SCALAR = 200
_MAX_INLINE_CHARS = 72
_MAX_INLINE_MEMBERS = 6
_TRUNCATED = "truncated"
_UNSAFE = re.compile(
    "[\x00-\x08\x0b-\x1f\x7f-\x9f"
    "\u00ad\u034f\u061c\u115f\u1160\u17b4\u17b5\u180b-\u180f\u200b-\u200f\u2028-\u202e\u2060-\u206f\u2800\u3164\ufeff\uffa0"
    "\ufff0-\ufffb\U00013430-\U0001343f\U0001bca0-\U0001bca3\U0001d173-\U0001d17a\U000e0000-\U000e0fff]"
)
"""Control characters, and characters that hide or reorder text. They are displayed as escapes."""


@dataclass(frozen=True, slots=True)
class Shown:
    """Text for a page. `note` says what is missing from it, if anything."""

    text: str
    size: int
    masked: int
    note: str | None


class _OutputFull(Exception):
    """The output has reached its size limit."""


# A live page shows the same job every two seconds.
@lru_cache(maxsize=16)
def show(content: bytes, content_type: str) -> Shown:
    """Pretty-prints JSON, shows other text as it is, and the head of anything else in hex."""
    return _format(content, content_type, reveal=False)


def reveal(content: bytes, content_type: str) -> Shown:
    """Like `show`, but unmasked and not cached. The caller checks the permission and writes the audit entry."""
    return _format(content, content_type, reveal=True)


def _format(content: bytes, content_type: str, *, reveal: bool) -> Shown:
    if is_json(content_type):
        printer = _Printer(reveal=reveal)
        try:
            complete = printer.print(msgspec.json.decode(content, type=msgspec.Raw))
        except (msgspec.MsgspecError, UnicodeDecodeError, RecursionError):
            return _show_text(content, "not valid JSON, or nested too deeply: shown as text", reveal=reveal)
        return Shown("\n".join(printer.lines), len(content), printer.masked, None if complete else _TRUNCATED)
    return _show_text(content, None, reveal=reveal)


def visible(text: str) -> str:
    """Replaces characters that cannot be seen, or that change the order of others, by their escapes."""
    return _UNSAFE.sub(_escape, text)


def _escape(found: re.Match[str]) -> str:
    """Returns the JSON escape. A character above U+FFFF becomes a surrogate pair."""
    return json.dumps(found[0])[1:-1] if found[0] > "\uffff" else f"\\u{ord(found[0]):04x}"


def mask_text(text: str) -> tuple[str, int]:
    """Masks secrets in plain text. Returns the text and the number of masked values."""
    masked = redacted_text(text)
    return masked, max(masked.count(redaction.MASK) - text.count(redaction.MASK), int(masked != text))


def _show_text(content: bytes, note: str | None, *, reveal: bool) -> Shown:
    head = content[: MAX_CHARS * 4]
    try:
        text = head.decode() if len(head) == len(content) else head.decode(errors="ignore")
    except UnicodeDecodeError:
        return _show_bytes(content)
    if "\x00" in text:
        return _show_bytes(content)
    text, masked = (text, 0) if reveal else mask_text(text)
    lines = text.splitlines() or [""]
    cut = "\n".join(lines[:MAX_LINES])[:MAX_CHARS]
    if len(lines) > MAX_LINES or len(text) > MAX_CHARS or len(head) < len(content):
        note = f"{note}; {_TRUNCATED}" if note else _TRUNCATED
    return Shown(visible(cut), len(content), masked, note)


def _show_bytes(content: bytes) -> Shown:
    rows = []
    for start in range(0, min(len(content), 256), 16):
        row = content[start : start + 16]
        text = "".join(chr(byte) if 32 <= byte < 127 else "." for byte in row)
        rows.append(f"{start:04x}  {row.hex(' '):<47}  {text}")
    note = "binary: the first 256 bytes in hex" if len(content) > 256 else "binary, in hex"
    return Shown("\n".join(rows), len(content), 0, note)


class _Printer:
    """Writes a JSON value line by line until it is complete or the text is full."""

    def __init__(self, *, reveal: bool) -> None:
        self._reveal = reveal
        self.lines: list[str] = []
        self.masked = 0
        self._chars = 0

    def print(self, value: msgspec.Raw) -> bool:
        """Writes valid JSON. Returns False if it was truncated."""
        try:
            self._write(value, "", "", 0)
        except _OutputFull:
            self.lines.append("…")
            return False
        return True

    def _line(self, text: str) -> None:
        if len(self.lines) >= MAX_LINES or self._chars + len(text) > MAX_CHARS:
            raise _OutputFull
        self.lines.append(text)
        self._chars += len(text) + 1

    def _write(self, value: msgspec.Raw, lead: str, end: str, depth: int) -> None:
        pad = "  " * depth
        members = _members(value)
        if not members:
            self._line(f"{pad}{lead}{_scalar(value)}{end}")
            return
        opening, closing = ("{", "}") if _starts_with(value, b"{") else ("[", "]")
        inline = _inline(members, opening, closing, self._hides) if depth else None
        if inline is not None and len(pad) + len(lead) + len(inline) <= _MAX_INLINE_CHARS:
            self._line(f"{pad}{lead}{inline}{end}")
        elif depth >= MAX_DEPTH:
            self._line(f"{pad}{lead}{opening}…{closing}{end}")
        else:
            self._line(f"{pad}{lead}{opening}")
            last = len(members) - 1
            for index, (key, inner) in enumerate(_named(members)):
                name, comma = "" if key is None else f"{_text(key)}: ", "," if index < last else ""
                if key is not None and self._hides(key, inner):
                    self.masked += 1
                    self._line(f'{pad}  {name}"{MASK}"{comma}')
                else:
                    self._write(inner, name, comma, depth + 1)
            self._line(f"{pad}{closing}{end}")

    def _hides(self, key: str, value: msgspec.Raw) -> bool:
        return not self._reveal and is_hidden(key, bytes(memoryview(value)[:2]).decode(errors="replace"))


def is_hidden(name: str, head: str) -> bool:
    """Returns whether to mask a value. `head` is its first two characters, which determine its JSON type."""
    if head[:1] in "{[":
        return is_secret(name, [head])
    if head[:1] == '"':
        return is_secret(name, "" if head == '""' else "text")
    return is_secret(name, {"t": True, "f": False, "n": None}.get(head[:1], 0))


_Members = dict[str, msgspec.Raw] | list[msgspec.Raw]


def _starts_with(value: msgspec.Raw, start: bytes) -> bool:
    return bytes(memoryview(value)[:1]) == start


def _members(value: msgspec.Raw) -> _Members | None:
    """Returns the undecoded members of an object or array, or None for a scalar."""
    if _starts_with(value, b"{"):
        return msgspec.json.decode(value, type=dict[str, msgspec.Raw])
    if _starts_with(value, b"["):
        return msgspec.json.decode(value, type=list[msgspec.Raw])
    return None


def _named(members: _Members) -> Iterator[tuple[str | None, msgspec.Raw]]:
    """Yields the name and value of each member. In arrays the name is None."""
    if isinstance(members, dict):
        yield from members.items()
    else:
        for inner in members:
            yield None, inner


def _inline(members: _Members, opening: str, closing: str, hides: Callable[[str, msgspec.Raw], bool]) -> str | None:
    """Formats a container on one line. Returns None if it is long, nested or has secrets."""
    if len(members) > _MAX_INLINE_MEMBERS:
        return None
    parts = []
    for key, inner in _named(members):
        if len(memoryview(inner)) > _MAX_INLINE_CHARS or _members(inner) or (key is not None and hides(key, inner)):
            return None
        parts.append(_scalar(inner) if key is None else f"{_text(key)}: {_scalar(inner)}")
    return f"{opening}{', '.join(parts)}{closing}"


def _scalar(value: msgspec.Raw) -> str:
    """Formats a scalar or an empty container."""
    if _starts_with(value, b'"'):
        return _text(msgspec.json.decode(value, type=str))
    text = bytes(memoryview(value)).decode()
    return text if len(text) <= _MAX_SCALAR else f"{text[:_MAX_SCALAR]}…"


def _text(text: str) -> str:
    if len(text) > _MAX_STRING:
        return visible(f'{json.dumps(text[:_MAX_STRING], ensure_ascii=False)[:-1]}…" ({len(text):,} characters)')
    return visible(json.dumps(text, ensure_ascii=False))
