"""Checks JSON without parsing it: its nesting, and its escapes."""

import re

from leaseforge.common.errors import BadInput, FieldProblem

MAX_JSON_DEPTH = 128
_NOT_STRUCTURE = bytes(set(range(256)) - set(b'[]{}"'))
_AS_ARRAYS = bytes.maketrans(b"{}", b"[]")
_HIGH, _LOW = rb"\\ud[89ab][0-9a-f]{2}", rb"\\ud[c-f][0-9a-f]{2}"
_LONE_SURROGATE = re.compile(rb"%b(?!%b)|%b(?<!%b%b)" % (_HIGH, _LOW, _LOW, _HIGH, _LOW), re.IGNORECASE)


def check_json_depth(raw: bytes, field: str) -> None:
    """Raises BadInput for well-formed JSON nested deeper than 128 levels."""
    if is_too_deep(raw):
        raise BadInput([FieldProblem(field, f"the JSON is nested deeper than {MAX_JSON_DEPTH} levels")])


def is_too_deep(raw: bytes) -> bool:
    """Returns whether well-formed JSON is nested deeper than 128 levels."""
    if raw.count(b"[") + raw.count(b"{") <= MAX_JSON_DEPTH:
        return False
    without_escapes = raw.replace(rb"\\", b"").replace(rb"\"", b"")
    # Every second piece between quotes is the content of a string.
    brackets = b"".join(without_escapes.translate(_AS_ARRAYS, _NOT_STRUCTURE).split(b'"')[::2])
    # With one kind of bracket, each pass removes exactly one level.
    for _ in range(MAX_JSON_DEPTH):
        brackets = brackets.replace(b"[]", b"")
        if not brackets:
            return False
    return True


def find_lone_surrogate(raw: bytes) -> re.Match[bytes] | None:
    """Finds the first escape that is half of a character. Cutting text inside an emoji produces one.

    The decoder refuses it with an unclear message, such as "Input data was truncated".
    """
    # A text that is really cut off can end between two halves.
    return _LONE_SURROGATE.search(raw.replace(rb"\\", b"  "), 0, raw.rfind(b'"'))


def describe_lone_surrogate(raw: bytes) -> str:
    """Says what is wrong with JSON that has such an escape. Empty if it has none."""
    if (half := find_lone_surrogate(raw)) is None:
        return ""
    fix = "Cut text between characters, or call toWellFormed() in JavaScript"
    return f"has half of an emoji or another character: the lone surrogate {half[0].decode()}. {fix}"
