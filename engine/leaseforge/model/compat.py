"""Keeps programs of the first release (c396510e) working. Each old spelling warns once and names the new one.

Type checkers and the docs show only the new spellings. This module converts old arguments and settings.
`leaseforge.compat` has the old names and filters, and `leaseforge.client.compat` the old client calls.
"""

import sys
import warnings
from collections.abc import Callable, Mapping
from enum import StrEnum
from types import FrameType
from typing import Any, Literal

from leaseforge.model.errors import BadInput, FieldProblem
from leaseforge.model.jobs import JobRef, NewJob, Options, ResultCode
from leaseforge.model.limits import DEFAULT_BACKOFF_MS
from leaseforge.model.payloads import encode_json

_MILLISECONDS = {
    "delay_ms": "delay",
    "timeout_ms": "timeout",
    "backoff_base_ms": "retry_delay",
    "backoff_cap_ms": "max_retry_delay",
    "unique_ttl_ms": "unique_for",
}
_SECONDS = {
    "timeout_s": "timeout",
    "backoff_base_s": "retry_delay",
    "backoff_cap_s": "max_retry_delay",
    "cpu_s": "cpu_time",
}
JOB_OPTIONS = frozenset({*_MILLISECONDS, "unique_key", "backoff", "payload"})
"""The old keyword arguments of `enqueue`."""
BY_KEYWORD: Any = None
"""The default of the task in `enqueue`, so that `enqueue(type=...)` reaches `take_job_type`."""
_SETTINGS = {
    "LEASEFORGE_RETRY_DELAY": "LEASEFORGE_BACKOFF_BASE",
    "LEASEFORGE_MAX_RETRY_DELAY": "LEASEFORGE_BACKOFF_CAP",
}
_LOOPS = {"tick": "sweep", "words": "progress"}

warned: set[str] = set()


class Backoff(StrEnum):
    """The kind of delay before a retry."""

    FIXED = "fixed"
    EXPONENTIAL = "exponential"


def warn(old: str, new: str, category: type[Warning] = DeprecationWarning) -> None:
    """Warns once in a process, at the line of the user's code. Pass FutureWarning if an operator must see it."""
    if old in warned:
        return
    warned.add(old)
    warnings.warn(f"{old} is an old spelling: use {new}", category, stacklevel=caller_stacklevel())


def caller_stacklevel() -> int:
    """Returns the `stacklevel` that makes a warning point at the user's code."""
    frame: FrameType | None = sys._getframe(1)
    level = 1
    while frame is not None and str(frame.f_globals.get("__name__")).startswith("leaseforge"):
        frame, level = frame.f_back, level + 1
    return level


def read_variable(name: str, environ: Mapping[str, str]) -> str | None:
    """Returns an environment variable, or else the value under its old name."""
    text = environ.get(name)
    if (old := _SETTINGS.get(name)) and environ.get(old):
        warn(old, f"{name}, in seconds" + ("; it is set too, and applies" if text else ""), FutureWarning)
        return text or environ[old]
    return text


def find_removed_settings(environ: Mapping[str, str]) -> list[FieldProblem]:
    """Returns a problem for each setting that was replaced by a safer one, so that the start names the change."""
    old, new = "LEASEFORGE_OIDC_ALLOWED_ORIGINS", "LEASEFORGE_OIDC_RETURN_URLS"
    if environ.get(old) and environ.get("LEASEFORGE_OIDC_ISSUER") and not environ.get(new):
        return [FieldProblem(old, f"is no longer read: set {new} to the whole addresses instead of their origins")]
    return []


def add_old_loops(ages: Mapping[str, float]) -> dict[str, float]:
    """Returns the values of a metric by loop, with each renamed loop under both names."""
    return {**ages, **{old: ages[new] for old, new in _LOOPS.items() if new in ages}}


def add_old_attribute(cls: type, name: str, new: str, read: Callable[[Any], object]) -> None:
    """Gives a class a property that type checkers do not see."""

    def get(self: object) -> object:
        warn(f"{cls.__name__}.{name}", new)
        return read(self)

    setattr(cls, name, property(get))


def rename(arguments: dict[str, Any], old: str, new: str, unit: str = "") -> None:
    """Moves a keyword argument to its new name. Raises BadInput if both are given."""
    if old not in arguments:
        return
    if new in arguments:
        raise BadInput([FieldProblem(old, f"is the old name of {new}: pass only one of them")])
    warn(f"{old}=", f"{new}=, in {unit}" if unit else f"{new}=")
    arguments[new] = arguments.pop(old)


def convert_job_options(payload: object, old: Mapping[str, Any]) -> tuple[object, dict[str, Any]]:
    """Returns the payload and the options of an old `enqueue` call. Raises BadInput."""
    options = dict(old)
    if "payload" in options:
        if payload is not None:
            raise BadInput([FieldProblem("payload", "is given twice")])
        warn("payload=", "the second positional argument")
        payload = options.pop("payload")
    rename(options, "unique_key", "unique")
    if options.get("unique") in (None, False):
        options.pop("unique_ttl_ms", None)  # it has no effect without a key, and was no error
    for name, new in _MILLISECONDS.items():
        if name in options:
            value = options[name]
            if isinstance(value, bool) or not isinstance(value, int | None):
                raise BadInput([FieldProblem(name, "must be a whole number of milliseconds")])
            options[name] = None if value is None else value / 1000
            rename(options, name, new, "seconds")
    convert_backoff(options)
    return payload, options


def take_job_type(options: Any) -> Any:
    """Removes the task's name from the options of `enqueue(type=...)`. Returns None without one."""
    if "type" in options:
        warn("type=", "the first positional argument")
    return options.pop("type", None)


def convert_backoff(options: dict[str, Any]) -> None:
    """Replaces `backoff` by retry delays in seconds. Equal delays mean a fixed backoff. Raises BadInput."""
    if (kind := options.pop("backoff", None)) is None:
        return
    if kind not in ("fixed", "exponential"):
        raise BadInput([FieldProblem("backoff", "must be one of fixed, exponential")])
    warn("backoff=", "retry_delay= and max_retry_delay=, in seconds; equal values give a fixed delay")
    if kind == "fixed":
        delay_s = fixed_delay(options.get("retry_delay"), options.get("max_retry_delay"))
        options["retry_delay"] = options["max_retry_delay"] = delay_s


def note_backoff(job: NewJob, kind: str | None, base_ms: int | None, cap_ms: int | None) -> None:
    """Keeps the old options in a job, so that it matches an idempotency key that the first release stored."""
    if kind is not None:
        options = {"m": job.options.max_attempts, "t": job.options.timeout_ms, "b": kind, "bb": base_ms, "bc": cap_ms}
        job.layout_1_options = encode_json(
            {name: value for name, value in options.items() if value is not None}
        ).decode()


def fixed_delay(base_s: float | None, cap_s: float | None) -> float:
    """Returns the delay of a fixed backoff in seconds: its base, but no more than its cap."""
    delay_s = DEFAULT_BACKOFF_MS / 1000 if base_s is None else base_s
    return delay_s if cap_s is None else min(delay_s, cap_s)


def backoff_kind(options: Options) -> Literal["fixed", "exponential"] | None:
    """Returns `fixed` or `exponential`, or None for options without retry delays."""
    if options.backoff_base_ms is None and options.backoff_cap_ms is None:
        return None
    return "fixed" if options.backoff_base_ms == options.backoff_cap_ms else "exponential"


def convert_task_options(options: dict[str, Any]) -> None:
    """Replaces the old options of `@task`. Raises BadInput."""
    for old, new in _SECONDS.items():
        rename(options, old, new, "seconds")
    convert_backoff(options)


def _read_backoff(options: Options) -> object:
    kind = backoff_kind(options)
    return None if kind is None else Backoff(kind)


add_old_attribute(Options, "backoff", "retry_delay and max_retry_delay, in seconds", _read_backoff)
add_old_attribute(JobRef, "answer", "created", lambda job: ResultCode.CREATED if job.created else ResultCode.DUPLICATE)
