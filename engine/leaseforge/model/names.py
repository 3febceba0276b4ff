"""Checks the texts that name something: ids, queues, types and keys."""

import hashlib
import re
from collections.abc import Iterator
from typing import cast

from leaseforge.common.text import truncate
from leaseforge.model.errors import BadInput, FieldProblem
from leaseforge.model.keys import SYSTEM
from leaseforge.values.payloads import to_plain

_CONTROL = re.compile(r"[\x00-\x1f\x7f]")
_HEX_TO_ZERO = bytes.maketrans(b"0123456789abcdef", b"0" * 16)
_ZERO_ID = b"00000000-0000-0000-0000-000000000000"
_QUEUE_NAME = re.compile(r"[A-Za-z0-9._-]{1,64}", re.ASCII)


def is_job_id(text: object) -> bool:
    """Returns whether `text` is a UUID in lower-case hex with hyphens."""
    # Twice as fast as a regular expression.
    return isinstance(text, str) and text.isascii() and text.encode().translate(_HEX_TO_ZERO) == _ZERO_ID


def name_problems(field: str, value: object, max_bytes: int) -> list[FieldProblem]:
    """Checks a text that operators read: invisible characters could make two names look the same."""
    if type(value) is str and value.isprintable() and 0 < len(value.encode()) <= max_bytes:
        return []
    if problems := list(_text_problems(field, value, max_bytes)):
        return problems
    unprintable = next(c for c in cast(str, value) if not c.isprintable())
    return [FieldProblem(field, f"must have printable characters only, not U+{ord(unprintable):04X}")]


def key_problems(field: str, value: object, max_bytes: int) -> list[FieldProblem]:
    """Checks a text that only programs compare."""
    problems = list(_text_problems(field, value, max_bytes))
    if isinstance(value, str) and _CONTROL.search(value):
        problems.append(FieldProblem(field, "must not contain control characters"))
    return problems


def shorten_name(text: str, max_bytes: int) -> str:
    """Returns a valid name for any text: its start, and a hash of all of it. Stored jobs depend on this form."""
    digest = hashlib.sha256(text.encode(errors="surrogatepass")).hexdigest()[:32]
    start = "".join(each if each.isprintable() else " " for each in text[:max_bytes]).strip()
    return f"{truncate(start, max_bytes - len(digest) - 1)}#{digest}"


def _text_problems(field: str, value: object, max_bytes: int) -> Iterator[FieldProblem]:
    if type(value) is not str:
        is_key_function = callable(value) and field in ("key", "unique")
        advice = f": only @task({field}=...) takes a function" if is_key_function else ""
        yield FieldProblem(field, f"must be a string{advice}")
        return
    if not value:
        yield FieldProblem(field, "must not be empty")
    try:
        size = len(value.encode())
    except UnicodeEncodeError:
        yield FieldProblem(field, "must be valid Unicode")
        return
    if size > max_bytes:
        yield FieldProblem(field, f"must be at most {max_bytes} bytes")


def queue_name_problem(name: object) -> str | None:
    """Returns why `name` is not a valid queue name, or None if it is valid."""
    if not isinstance(name, str) or not _QUEUE_NAME.fullmatch(name):
        return "must be 1 to 64 of the characters A-Z a-z 0-9 . _ -"
    if name == SYSTEM:
        return f"'{SYSTEM}' is reserved"
    return None


def check_queue_name(name: str) -> str:
    """Returns the name as a plain string. Raises BadInput if it is not a valid queue name."""
    plain: str = to_plain(name)
    if problem := queue_name_problem(plain):
        raise BadInput([FieldProblem("queue", problem)])
    return plain
