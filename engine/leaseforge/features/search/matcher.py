"""Translates a query for `match_job` in lib/job_search.lua."""

from collections.abc import Mapping, Sequence

import msgspec

from leaseforge.model.query import ANY_CHILD, WORD, Condition, JobQuery, state_fields, word_tags
from leaseforge.model.ranges import RANGE_NAMES, parse_range

_RECORD_FIELDS = {
    WORD: ("tags", "search"),
    "tag": ("tags", "search"),
    "error": ("error_kind", "error", "reason"),
    "creator": ("created_by",),
    "family": ("root",),
    "group": ("fp",),
    "operation": ("last_op",),
    "created": ("created_at",),
    "finished": ("finished_at",),
}
"""The fields that a condition tests, where they differ from its name."""


def pack_matcher(query: JobQuery, *, now_ms: int, declared: Sequence[str] = (), states: tuple[str, ...] = ()) -> bytes:
    """Packs all conditions except `queue`. Times such as `created:2h` count back from `now_ms`.

    A word matches the values of the `declared` search fields. `states` replaces the states of the query.
    """
    conditions = [Condition("state", states or query.states), *query.job_conditions]
    fields = {"type", *(field for condition in conditions for field in _fields(condition))} - {"id", "state"}
    tests = [_translate(condition, now_ms, declared) for condition in conditions]
    return msgspec.msgpack.encode({"fields": sorted(fields), "conditions": tests})


def _field_choices(condition: Condition) -> list[Mapping[str, str | bool]]:
    """The fields of the record for each value, if the values test different fields. True stands for any value."""
    if condition.has_any_child:
        return [{"reply_as": True} if value == ANY_CHILD else {"root": value} for value in condition.values]
    return [state_fields(value) for value in condition.values] if condition.has_substates else []


def _fields(condition: Condition) -> tuple[str, ...]:
    if choices := _field_choices(condition):
        return tuple(field for fields in choices for field in fields)
    return _RECORD_FIELDS.get(condition.name, (condition.name,))


def _translate(condition: Condition, now_ms: int, declared: Sequence[str]) -> dict[str, object]:
    name = condition.name
    values: object
    if name in RANGE_NAMES:
        test, values = "range", [parse_range(name, value, now_ms=now_ms) for value in condition.values]
    elif choices := _field_choices(condition):
        test, values = "fields", choices
    elif name == "error":
        # Lua changes the case of A to Z only, and so does `bytes.lower`.
        test, values = "error", [value.encode().lower().decode() for value in condition.values]
    elif name == WORD:
        test, values = "word", dict.fromkeys(word_tags(condition.values[0], declared), True)
    else:
        test, values = "tag" if name == "tag" else "equal", dict.fromkeys(condition.values, True)
    return {"test": test, "field": _fields(condition)[0], "values": values, "is_negated": condition.is_negated}
