"""Refuses content that was copied from a masked view, so that no task gets a mask in place of a secret."""

from collections import Counter
from collections.abc import Iterable, Iterator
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
    strings = set(_find_strings(value))
    renamed = {text for name, text in _find_masks(masked_json(stored)) if name not in strings}
    return any(is_copied_mask(name, text) or text in renamed for name, text in added)


def _find_masks(value: Any, name: str = "") -> Iterator[tuple[str, str]]:
    """Yields each string that contains a mask, with the name of its member."""
    if isinstance(value, dict):
        for inner_name, inner in value.items():
            yield from _find_masks(inner_name)
            yield from _find_masks(inner, inner_name)
    elif isinstance(value, list):
        for previous, inner in zip([None, *value], value, strict=False):
            yield from _find_masks(inner, item_name(name, previous))
    elif isinstance(value, str) and ANY_MASK.search(value):
        yield name, value


def _find_strings(value: Any) -> Iterator[str]:
    """Yields each string, also the names of members."""
    if isinstance(value, dict):
        yield from value
        for inner in value.values():
            yield from _find_strings(inner)
    elif isinstance(value, list):
        for inner in value:
            yield from _find_strings(inner)
    elif isinstance(value, str):
        yield value
