"""The table of job options: their names, types and rules. Every door reads it.

A new option needs a row here, a field in `JobOptions` and `NewJob`, in `JobRequest` and in `queue.proto`, and its Lua.
Options travel as a mapping by their names here, in which an absent name means that the option is not set.
"""

import operator
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, replace
from typing import Any, NamedTuple

from leaseforge.model import limits
from leaseforge.model.errors import FieldProblem
from leaseforge.model.failure_hook import read_hook
from leaseforge.model.option_types import (
    Deadline,
    DurabilityChoice,
    Duration,
    Flag,
    Formatted,
    JobId,
    Key,
    Name,
    Number,
    OptionType,
    QueueName,
    StartTime,
    Tags,
    Whole,
)
from leaseforge.model.trace_context import is_traceparent, is_tracestate


@dataclass(frozen=True, slots=True)
class Option:
    """One row of the table."""

    type: OptionType
    help: str = ""
    """For the command line and the console. An option without it is not a field of a request."""
    field: str = ""
    """Its field in `NewJob` or `AttemptLimits`. Default: its name."""
    api: str = ""
    """Its name in REST, gRPC and exports. Default: its name, with `_seconds` for a duration."""
    needs: str = ""
    """The option without which it has no meaning."""
    stored: str = ""
    """Its name for the enqueue script, if that takes the value as it is. `_extra` in enqueue/calls.py packs others."""


def _table(**rows: Option) -> frozendict[str, Option]:
    def complete(name: str, row: Option) -> Option:
        api = f"{name}_seconds" if isinstance(row.type, Duration) else name
        return replace(row, field=row.field or name, api=row.api or api)

    return frozendict({name: complete(name, row) for name, row in rows.items()})


_KEY = Key(limits.MAX_KEY_BYTES)
OPTIONS = _table(
    queue=Option(QueueName(), "The queue of the job."),
    priority=Option(Whole(limits.MIN_PRIORITY, limits.MAX_PRIORITY), "Higher runs first."),
    delay=Option(Duration(0, limits.MAX_DELAY_MS), "The job starts after this time.", field="delay_ms"),
    at=Option(StartTime(), "The job starts at this time.", api="scheduled_at"),
    max_attempts=Option(Whole(0, limits.MAX_ATTEMPTS), "Failures after which the job is dead. 0 means no limit."),
    timeout=Option(Duration(1, limits.MAX_TIMEOUT_MS), "The time limit of one attempt.", field="timeout_ms"),
    retry_delay=Option(
        Duration(0, limits.MAX_BACKOFF_MS),
        "The delay after the first failure. It doubles with each further one.",
        field="backoff_base_ms",
    ),
    max_retry_delay=Option(
        Duration(0, limits.MAX_BACKOFF_MS), "The longest delay after a failure.", field="backoff_cap_ms"
    ),
    keep_result=Option(
        Duration(1000, limits.MAX_KEEP_RESULT_MS),
        "The result stays readable for at least this long.",
        field="keep_result_ms",
    ),
    key=Option(_KEY, "Jobs with different keys take turns."),
    key_limit=Option(Whole(1, limits.MAX_KEY_LIMIT), "Jobs of this key that may run at once.", needs="key"),
    ordered=Option(Flag(), "The job runs after the earlier ordered jobs of its key.", needs="key"),
    cost=Option(Number(0, limits.MAX_COST), "Units of a rate that each start uses."),
    unique=Option(_KEY, "Skips this job if an unfinished one has the key.", field="unique_key", api="unique_key"),
    unique_for=Option(
        Duration(1000, limits.MAX_UNIQUE_TTL_MS),
        "The job holds its unique key for at most this long. Default: 24 h.",
        field="unique_ttl_ms",
        api="unique_ttl_seconds",
        needs="unique",
    ),
    debounce=Option(
        Duration(1, limits.MAX_DEBOUNCE_MS),
        "With a unique key: waits this long, and takes the last payload.",
        field="debounce_ms",
        needs="unique",
    ),
    debounce_for=Option(
        Duration(1, limits.MAX_DEBOUNCE_FOR_MS),
        "The longest wait from the first request. Default: ten times the debounce.",
        field="debounce_for_ms",
        needs="debounce",
    ),
    expires=Option(
        Duration(1, limits.MAX_DELAY_MS),
        "No attempt starts this long after the job is due.",
        field="expires_ms",
        stored="expires_ms",
    ),
    expires_at=Option(Deadline(), "No attempt starts after this time."),  # Python passes it as `expires`
    tags=Option(Tags(), "Labels to search by."),
    durability=Option(DurabilityChoice(), "Where the job must be stored before the request is answered."),
    on_failure=Option(Formatted(lambda text: read_hook(text) is not None, "set by @task"), stored="on_failure"),
    id=Option(JobId()),
    idempotency_key=Option(Key(limits.MAX_KEY_BYTES, is_shown=False)),
    content_type=Option(Name(limits.MAX_CONTENT_TYPE_BYTES)),
    created_by=Option(Name(limits.MAX_KEY_BYTES)),
    traceparent=Option(Formatted(is_traceparent, "a W3C traceparent")),
    tracestate=Option(Formatted(is_tracestate, f"a W3C tracestate of at most {limits.MAX_TRACESTATE_BYTES} bytes")),
)
REQUEST_OPTIONS = frozendict({name: option for name, option in OPTIONS.items() if option.help})
"""The options that REST, gRPC, the command line and the console offer."""


class Conflict(NamedTuple):
    """Two options that a job cannot have together, if `applies` says so for their values."""

    name: str
    other: str
    message: str
    applies: Callable[[Any, Any], bool] = lambda value, other: True


_CONFLICTS = (
    Conflict("at", "delay", "cannot be combined with a delay"),
    Conflict(
        "ordered", "key_limit", "runs one job of a key at a time: leave out key_limit", lambda _, limit: limit > 1
    ),
    Conflict("ordered", "debounce", "cannot be combined with debounce, which puts new arguments into an earlier job"),
    Conflict("debounce", "delay", "cannot be combined with a delay"),
    Conflict("debounce", "at", "cannot be combined with a start time"),
    Conflict("debounce_for", "debounce", "must be at least as long as debounce", operator.lt),
    Conflict("expires_at", "expires", "cannot be combined with a duration to expire"),
)
_MAY_CONFLICT = frozenset(conflict.name for conflict in _CONFLICTS)


def read_options(values: Mapping[str, Any]) -> dict[str, Any]:
    """Converts a caller's values to the units of a job. None sets nothing. Nothing is checked."""
    return {name: OPTIONS[name].type.read(value) for name, value in values.items() if value is not None}


def to_fields(options: Mapping[str, Any]) -> dict[str, Any]:
    """Returns options under the names of their fields."""
    return {OPTIONS[name].field: value for name, value in options.items()}


def find_problems(options: Mapping[str, Any]) -> list[FieldProblem]:
    """Checks each option, and then those that depend on each other."""
    problems: list[FieldProblem] = []
    for name, value in options.items():
        option = OPTIONS[name]
        problems += option.type.check(name, value)
        if option.needs and option.needs not in options and value is not False:
            problems.append(FieldProblem(name, f"needs the option {option.needs}"))
    if len(options) > 1 and not _MAY_CONFLICT.isdisjoint(options):
        valid = without_options(options, {problem.field for problem in problems}) if problems else options
        problems += [FieldProblem(conflict.name, conflict.message) for conflict in find_conflicts(valid)]
    return problems


def find_conflicts(options: Mapping[str, Any]) -> list[Conflict]:
    """Returns the conflicts among valid options."""
    return [
        conflict
        for conflict in _CONFLICTS
        if conflict.name in options
        and (value := options[conflict.name])
        and (other := options.get(conflict.other))
        and conflict.applies(value, other)
    ]


def without_options(options: Mapping[str, Any], names: Iterable[str]) -> dict[str, Any]:
    """Removes these options, and those that need them."""
    removed = set(names)
    for name, option in OPTIONS.items():  # a row stands below the one that it needs
        if option.needs in removed:
            removed.add(name)
    return {name: value for name, value in options.items() if name not in removed}
