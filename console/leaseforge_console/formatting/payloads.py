"""Formats payloads and results for display: indented, truncated and with secrets masked.

The content is untrusted. Numbers keep their digits. Printing stops at the size limit, so large payloads are cheap.
Of a masked or very deep container, only the brackets are read.
"""

import json
import re
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, replace
from functools import lru_cache
from typing import Any

import msgspec

from leaseforge.common.redaction import MASK, is_secret
from leaseforge.model.limits import MAX_PAYLOAD_BYTES
from leaseforge_console.formatting.json_tokens import Token, print_lines, tokens
from leaseforge_control.masking import ANY_MASK, is_json, masked_name, masked_string, masked_value

MAX_LINES = 400
MAX_CHARS = 24_000
MAX_DEPTH = 24
_MAX_STRING = 2_000
_MAX_SCALAR = 200
_MAX_INLINE_CHARS = 72
_MAX_INLINE_MEMBERS = 6
_MAX_MASKED = 4 * _MAX_STRING
"""Characters of a long string that are masked to show its start."""
_MAX_CARD_DIGITS = 19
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


def show(content: bytes, content_type: str) -> Shown:
    """Pretty-prints JSON, shows other text as it is, and the head of anything else in hex."""
    if len(content) > MAX_PAYLOAD_BYTES:  # the cache would keep all of it in memory
        return _format(content, content_type, reveal=False)
    return _show_cached(content, content_type)


# A live page shows the same job every two seconds.
@lru_cache(maxsize=16)
def _show_cached(content: bytes, content_type: str) -> Shown:
    return _format(content, content_type, reveal=False)


def reveal(content: bytes, content_type: str) -> Shown:
    """Like `show`, but unmasked and not cached. The caller checks the permission and writes the audit entry."""
    return _format(content, content_type, reveal=True)


def _format(content: bytes, content_type: str, *, reveal: bool) -> Shown:
    if is_json(content_type):
        try:
            msgspec.json.decode(content, type=msgspec.Raw)
            return _show_json(content, reveal=reveal)
        except msgspec.MsgspecError, UnicodeDecodeError, RecursionError:
            return _show_text(content, "not valid JSON, or nested too deeply: shown as text", reveal=reveal)
    return _show_text(content, None, reveal=reveal)


def visible(text: str) -> str:
    """Replaces characters that cannot be seen, or that change the order of others, by their escapes."""
    return _UNSAFE.sub(_escape, text)


def _escape(found: re.Match[str]) -> str:
    """Returns the JSON escape. A character above U+FFFF becomes a surrogate pair."""
    return json.dumps(found[0])[1:-1] if found[0] > "\uffff" else f"\\u{ord(found[0]):04x}"


def mask_text(text: str) -> tuple[str, int]:
    """Masks secrets in plain text. Returns the text and the number of masked values."""
    masked = masked_string(text)
    return masked, max(len(ANY_MASK.findall(masked)) - len(ANY_MASK.findall(text)), int(masked != text))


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


def _show_json(content: bytes, *, reveal: bool) -> Shown:
    lines: list[str] = []
    chars, is_cut = 0, False

    def read_tokens() -> Iterator[Token]:
        nonlocal is_cut
        for token in _shown_tokens(content.decode(), reveal=reveal):
            is_cut |= token.is_cut
            yield token

    for line in _join_short_containers(print_lines(read_tokens())):
        chars += len(line) + 1
        if len(lines) >= MAX_LINES or chars > MAX_CHARS:
            lines.append("…")
            is_cut = True
            break
        lines.append(line)
    masked = sum(len(ANY_MASK.findall(line)) for line in lines)
    return Shown("\n".join(lines), len(content), 0 if reveal else masked, _TRUNCATED if is_cut else None)


def _shown_tokens(text: str, *, reveal: bool) -> Iterator[Token]:
    """Masks secrets, and shortens long scalars and deep containers."""

    def should_skip(name: str, depth: int) -> bool:
        return depth >= MAX_DEPTH or (not reveal and is_hidden(name, "["))

    for token in tokens(text, should_skip=should_skip):
        if token.kind in ("skipped", "value") and not reveal and is_hidden(token.name, token.text[:2]):
            yield replace(token, text=f'"{MASK}"')
        elif token.kind == "skipped":
            yield replace(token, text="{…}" if token.text == "{" else "[…]")
        elif token.text.startswith('"'):
            yield _string(token, reveal=reveal)
        else:
            masked = None if reveal else mask_token(token)
            yield replace(token, text=masked or _cut_scalar(token.text))


def _join_short_containers(lines: Iterable[str]) -> Iterator[str]:
    """Puts an inner container on one line if it is short, not nested and has no secrets."""
    held: list[str] = []
    for line in lines:
        is_start = line.startswith(" ") and line.endswith(("{", "["))
        if is_start or ANY_MASK.search(line) or len(held) > _MAX_INLINE_MEMBERS + 1:
            yield from held
            held = []
        if not held and not is_start:
            yield line
        elif not line.lstrip().startswith(("}", "]")):
            held.append(line)
        else:
            joined = held[0] + " ".join(member.lstrip() for member in held[1:]) + line.lstrip()
            yield from [joined] if len(joined.removesuffix(",")) <= _MAX_INLINE_CHARS else [*held, line]
            held = []


def is_hidden(name: str, head: str) -> bool:
    """Returns whether to mask a value. `head` is its first two characters, which determine its JSON type."""
    if head[:1] in "{[":
        return is_secret(name, [head])
    if head[:1] == '"':
        return is_secret(name, "" if head == '""' else "text")
    return is_secret(name, {"t": True, "f": False, "n": None}.get(head[:1], 0))


def mask_token(token: Token) -> str | None:
    """Returns the masked JSON of a name or a scalar, or None if it has no secret."""
    if token.kind == "value" and is_hidden(token.name, token.text[:2]):
        return f'"{MASK}"'
    if not token.text.startswith('"') and not (token.text.isdecimal() and len(token.text) <= _MAX_CARD_DIGITS):
        return None
    value = msgspec.json.decode(token.text)
    masked = _mask(token, value)
    return None if masked == value else json.dumps(masked, ensure_ascii=False)


def _mask(token: Token, value: Any) -> Any:
    return masked_name(value) if token.kind == "name" else masked_value(token.name, value)


def _cut_scalar(text: str) -> str:
    return text if len(text) <= _MAX_SCALAR else f"{text[:_MAX_SCALAR]}…"


def _string(token: Token, *, reveal: bool) -> Token:
    whole = msgspec.json.decode(token.text, type=str)
    text = whole if reveal else _mask(token, whole[:_MAX_MASKED])
    # The cut may split a secret. It must stay far behind the part that is shown.
    if len(whole) > _MAX_MASKED and len(text) < _MAX_MASKED // 2:
        text = _mask(token, whole)
    if len(text) > _MAX_STRING:
        start = json.dumps(text[:_MAX_STRING], ensure_ascii=False)[:-1]
        return replace(token, text=visible(f'{start}…" ({len(whole):,} characters)'), is_cut=True)
    return replace(token, text=visible(json.dumps(text, ensure_ascii=False)))
