"""Converts bulk operations to the fields of their Redis hash, and back."""

from contextlib import suppress

import msgspec

from leaseforge.features.bulk.calls import COUNT_FIELDS
from leaseforge.features.bulk.model import (
    BulkAction,
    BulkChange,
    BulkCounts,
    BulkError,
    BulkGroup,
    BulkOperation,
    BulkRequest,
    BulkSample,
    BulkState,
    HistorySearch,
)
from leaseforge.model.errors import BadInput
from leaseforge.model.query import parse_stored_query
from leaseforge.model.records import Fields, datetime_or_none, int_or_zero

_NUMBERS = {"total": "total"} | COUNT_FIELDS
_BY_REASON = ("failed", "changed_by_reason")


def request_fields(order: BulkRequest) -> dict[str, str]:
    """Returns the fields of a request, without its user."""
    return {
        "action": order.action,
        "query": str(order.query),
        "groups": msgspec.json.encode(order.groups).decode(),
        "change": msgspec.json.encode(order.change).decode(),
        "reason": order.reason,
        "about": order.about,
        **pace_fields(order),
    }


def pace_fields(order: BulkRequest) -> dict[str, str]:
    """Returns the fields of the rate and the failure limit."""
    limit = order.stop_at_failure_rate
    return {"rate": str(order.rate_per_second), "stop_at": "" if limit is None else f"{limit:.6f}"}


def count_fields(counts: BulkCounts) -> dict[str, str]:
    """Returns the fields of the counts."""
    numbers = {field: str(getattr(counts, name)) for name, field in _NUMBERS.items()}
    return numbers | {name: msgspec.json.encode(getattr(counts, name)).decode() for name in _BY_REASON}


def found_fields(queues: list[str], sample: list[BulkSample], *, is_cut: bool) -> dict[str, str]:
    """Returns the fields with the result of collecting."""
    return {
        "queues": msgspec.json.encode(queues).decode(),
        "sample": msgspec.json.encode(sample).decode(),
        "is_cut": "1" if is_cut else "",
    }


def error_fields(errors: list[BulkError], trial_size: int) -> dict[str, str]:
    """Returns the fields with the errors of the collected jobs."""
    return {"errors": msgspec.json.encode(errors).decode(), "trial_size": str(trial_size)}


def operation_from(operation_id: str, fields: Fields) -> BulkOperation | None:
    """Creates an operation from its fields. Returns None if the request is damaged."""
    try:
        order = BulkRequest(
            action=BulkAction(fields["action"]),
            query=parse_stored_query(fields["query"]),
            groups=msgspec.json.decode(fields["groups"], type=tuple[BulkGroup, ...]),
            change=msgspec.json.decode(fields["change"], type=BulkChange),
            created_by=fields.get("created_by", ""),
            reason=fields.get("reason", ""),
            about=fields.get("about", ""),
            rate_per_second=int_or_zero(fields.get("rate")) or 1,
            stop_at_failure_rate=float(fields["stop_at"]) if fields.get("stop_at") else None,
        )
        state = BulkState(fields["state"])
        history_search = HistorySearch(fields.get("history_search", ""))
    except BadInput, KeyError, ValueError, msgspec.MsgspecError:
        return None
    problem = order.query.problem and f"its query is no longer valid: {order.query.problem}"
    numbers = {name: int_or_zero(fields.get(field)) for name, field in _NUMBERS.items()}
    return BulkOperation(
        id=operation_id,
        order=order,
        state=state,
        counts=BulkCounts(
            **numbers,
            failed=_decoded(fields.get("failed"), dict[str, int], {}),
            changed_by_reason=_decoded(fields.get("changed_by_reason"), dict[str, int], {}),
        ),
        is_cut=fields.get("is_cut") == "1",
        sample=_decoded(fields.get("sample"), tuple[BulkSample, ...], ()),
        queues=_decoded(fields.get("queues"), tuple[str, ...], ()),
        run=int_or_zero(fields.get("run")),
        run_by=fields.get("run_by"),
        run_reason=fields.get("run_reason", ""),
        run_at=datetime_or_none(fields.get("run_at")),
        run_from=int_or_zero(fields.get("run_from")),
        pause_after=int_or_zero(fields.get("pause_after")),
        reported=int_or_zero(fields.get("reported")),
        error=fields.get("error") or problem,
        created_at=datetime_or_none(fields.get("created_at")),
        ready_at=datetime_or_none(fields.get("ready_at")),
        started_at=datetime_or_none(fields.get("started_at")),
        ended_at=datetime_or_none(fields.get("ended_at")),
        ended_by=fields.get("ended_by"),
        as_of_ms=int_or_zero(fields.get("created_at")),
        errors=_decoded(fields.get("errors"), tuple[BulkError, ...], ()),
        trial_size=int_or_zero(fields.get("trial_size")),
        is_draft=fields.get("draft") == "1" and not int_or_zero(fields.get("run")),
        history_search=history_search,
        history_seen_at=datetime_or_none(fields.get("history_seen_at")),
    )


def _decoded[T](text: str | None, kind: type[T], default: T) -> T:
    with suppress(msgspec.MsgspecError, UnicodeDecodeError):
        return msgspec.json.decode(text, type=kind) if text else default
    return default
