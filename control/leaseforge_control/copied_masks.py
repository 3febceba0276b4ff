"""Refuses content that was copied from a masked view, so that no task gets a mask in place of a secret."""

from collections import Counter
from collections.abc import Iterable, Iterator
from itertools import pairwise
from typing import Any

import msgspec

from leaseforge.common.redaction import MASK, item_name
from leaseforge.model.errors import BadInput, FieldProblem
from leaseforge_control.exact_json import decode_exactly
from leaseforge_control.masking import ANY_MASK, is_copied_mask, masked_json, shown

_MASK_WORD = b"masked"
_NOT_JSON = (ValueError, msgspec.DecodeError, RecursionError)


def check_no_mask(content: bytes, field: str) -> None:
    """Raises BadInput if a new payload or value has a mask in place of a secret."""
    if has_copied_mask(content):
        raise _refusal(field)


def check_no_masked_tag(tags: Iterable[str], field: str) -> None:
    """Raises BadInput if a tag of a new job has a mask."""
    if any(map(ANY_MASK.search, tags)):
        raise _refusal(field)


def has_copied_mask(content: bytes) -> bool:
    """Returns whether JSON or text has a mask in place of a secret."""
    if _MASK_WORD not in content:
        return False
    try:
        return any(is_copied_mask(name, text) for name, text in _find_masks(decode_exactly(content)))
    except _NOT_JSON:
        return is_copied_mask("", content.decode(errors="replace"))


def check_no_copied_mask(payload: bytes, stored: bytes | None, content_type: str) -> None:
    """Like `check_no_mask`, for an edit. It allows the masks that are stored, and finds a member that was renamed."""
    if stored is None:
        return
    try:
        is_copied = _adds_copied_mask(payload, stored)
    except _NOT_JSON:
        is_copied = payload.count(_MASK_WORD) > stored.count(_MASK_WORD) and shown(stored, content_type).is_masked
    if is_copied:
        raise _refusal("payload")


def _refusal(field: str) -> BadInput:
    return BadInput([FieldProblem(field, f"contains {MASK}: send the real value")])


def _adds_copied_mask(payload: bytes, stored: bytes) -> bool:
    value = decode_exactly(payload)
    added = Counter(_find_masks(value)) - Counter(_find_masks(decode_exactly(stored)))
    if not added:
        return False
    strings = {text for _, text in _find_strings(value)}
    renamed = {text for name, text in _find_masks(masked_json(stored)) if name not in strings}
    return any(is_copied_mask(name, text) or text in renamed for name, text in added)


def _find_masks(value: Any) -> Iterator[tuple[str, str]]:
    """Yields each string that contains a mask, with the name of its member."""
    return ((name, text) for name, text in _find_strings(value) if ANY_MASK.search(text))


def _find_strings(whole: Any) -> Iterator[tuple[str, str]]:
    """Yields each string with the name of its member. The names of members are strings too, without a name."""
    unread: list[tuple[str, Any]] = [("", whole)]
    while unread:
        name, value = unread.pop()
        if isinstance(value, dict):
            unread += (("", inner_name) for inner_name in value)
            unread += value.items()
        elif isinstance(value, list):
            unread += ((item_name(name, previous), inner) for previous, inner in pairwise([None, *value]))
        elif isinstance(value, str):
            yield name, value
