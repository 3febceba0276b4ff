"""Keeps scripts of the first release (c396510e) working."""

from collections.abc import Mapping
from typing import Any

_LOADGEN_FIELDS = {
    "asked_rate": "target_rate",
    "held": "rate_reached",
    "stored": "enqueued",
    "stored_by_kind": "enqueued_by_kind",
    "repeated": "retries",
}


def add_old_loadgen_fields(summary: Mapping[str, Any]) -> dict[str, Any]:
    """Returns the output of `loadgen --json` with each renamed field under both names."""
    return {**summary, **{old: summary[new] for old, new in _LOADGEN_FIELDS.items()}}
