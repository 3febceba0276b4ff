"""Keeps a form from overwriting what someone else has changed since it was opened.

The form carries a `fingerprint` of the values that it started with, in the hidden field `seen`.
"""

import hashlib
import re
from collections.abc import Mapping
from itertools import zip_longest

Texts = Mapping[str, str]


def fingerprint(values: Texts) -> str:
    """Returns a short hash of each value, in their order. Add new fields last, so that open forms stay valid."""
    return ".".join(map(_hash, values.values()))


def identify(*values: object) -> str:
    """Returns the field `seen` of a form that replaces these values as a whole."""
    return _hash(repr(values))


def is_outdated(seen: str, current: str) -> bool:
    """True if the values have changed since the form was shown. A form without `seen` is outdated."""
    return seen != current


def merge_edits(typed: Texts, stored: Texts, seen: str) -> tuple[dict[str, str], list[str]]:
    """Returns the values to save, and the fields that both the user and someone else have changed.

    A field that the user has left alone keeps its stored value. Without a valid `seen`, every change conflicts.
    """
    values, conflicts = dict(typed), []
    for name, before in zip_longest(stored, seen.split(".")[: len(stored)], fillvalue=""):
        if _hash(typed[name]) == before:
            values[name] = stored[name]
        elif _hash(stored[name]) not in (before, _hash(typed[name])):
            conflicts.append(name)
    return values, conflicts


def describe_conflict(stored_value: str) -> str:
    """The error of a field that someone else has changed."""
    return f"Someone changed this to {stored_value or 'empty'} in the meantime. Submit again to replace it."


def _hash(text: str) -> str:
    """Ignores only what a browser or the form changes in an untouched field: line ends and outer spaces."""
    return hashlib.sha256(re.sub("\r\n?", "\n", text.strip()).encode(errors="replace")).hexdigest()[:8]
