"""The values that a job carries from the code that creates it. Together, as a JSON object, they are its context."""

import inspect
import json
import re
from collections.abc import Callable, Mapping
from typing import Any, Final

from leaseforge.common.warn import warn_once
from leaseforge.model.errors import BadInput, FieldProblem
from leaseforge.model.limits import MAX_CARRIED_BYTES, MAX_CARRIED_VALUES
from leaseforge.model.mistakes import Mistake

SENTRY: Final = ".sentry"
"""The name of Sentry's trace. No name of `carry` starts with a dot."""
CLASSES: Final = ".classes"
"""The name of the note of `sent_classes`. It describes the job's own payload."""
_NAME = re.compile(r"\w[\w.-]{0,63}", re.ASCII)

_getters: dict[str, Callable[[], object]] = {}
_setters: dict[str, Callable[[Any], object]] = {}
# ASCII, because the text is stored in pieces that may end anywhere.
_encode = json.JSONEncoder(separators=(",", ":"), default=str).encode


def carry(name: str, *, get: Callable[[], object], set: Callable[[Any], object]) -> None:
    """Carries a value, such as a request id, into jobs. Call it at import, in producers and workers.

    `get` returns a JSON value or None when a job is created. `set` gets that value before each attempt, and must store
    it in context variables. An error or a value above 1 KiB is logged once, and the job runs without the value.

    A second call with the same name replaces the first. Raises BadInput, also for more than 16 names.
    """
    _check_arguments(name, get=get, set=set)
    _getters[name], _setters[name] = get, set


def _check_arguments(name: object, **functions: object) -> None:
    problems = [
        FieldProblem(argument, "must be a function, and not `async def`")
        for argument, function in functions.items()
        if not callable(function) or inspect.iscoroutinefunction(function)
    ]
    if not (isinstance(name, str) and _NAME.fullmatch(name)):
        problems.append(FieldProblem("name", "must be 1 to 64 of A-Z a-z 0-9 _ . - and not start with . or -"))
    elif name not in _setters and len(_setters) >= MAX_CARRIED_VALUES:
        problems.append(FieldProblem("name", f"exceeds the limit of {MAX_CARRIED_VALUES} names: carry a dictionary"))
    if problems:
        raise BadInput(problems)


def carry_sentry_trace(get_headers: Callable[[], object]) -> None:
    """Adds Sentry's trace to the context of new jobs."""
    _getters[SENTRY] = get_headers


def capture_context() -> str | None:
    """Returns the current values, or None if there are none."""
    if not _getters:
        return None
    # A copy, because a getter or another thread may import a module that calls `carry`.
    members = [f'"{name}":{text}' for name in tuple(_getters) if (text := _get_json(name))]
    return "{" + ",".join(members) + "}" if members else None


def inherit_context(own: str | None, parent: str | None, *, is_in_attempt: bool) -> str | None:
    """Returns the context of a follow-up or child: its parent's values, then its own, and the attempt's trace.

    Its own trace never counts, because the job may be a constant. Neither does that of a thread outside the attempt.
    """
    values = {name: value for name, value in read_context(parent).items() if name != CLASSES}
    values |= {name: value for name, value in read_context(own).items() if name != SENTRY}
    if is_in_attempt and SENTRY in _getters and (headers := _get_json(SENTRY)):
        values[SENTRY] = json.loads(headers)
    return _encode(values) if values else None


def read_context(context: str | None) -> dict[str, Any]:
    """Returns the values of a job. A damaged context has none."""
    try:
        values = json.loads(context) if context else {}
    except ValueError, RecursionError:
        return {}
    return values if isinstance(values, dict) else {}


def find_unknown_names(values: Mapping[str, object]) -> list[Mistake]:
    """Returns a warning for each value of a job whose name this process does not carry."""
    fix = "Call carry() in the task's module, or in one that it imports"
    return [
        Mistake(f"The carried value {name!r} does not reach the tasks of this worker. {fix}", is_about_job=False)
        for name in values
        if name not in _setters and name not in (SENTRY, CLASSES)
    ]


def set_values(values: Mapping[str, object]) -> None:
    """Sets the values whose names this process carries."""
    for name, value in values.items():
        try:
            if name in _setters:
                _setters[name](value)
        except Exception as error:
            _warn_once(name, f"`set` raised {type(error).__name__}")


def restore_lost_values(context: str | None) -> None:
    """Sets the values that a change of threads has lost. Django's language, for one, stays in its thread."""
    kept = read_context(capture_context())
    set_values({name: value for name, value in read_context(context).items() if kept.get(name) != value})


def _get_json(name: str) -> str | None:
    try:
        value = _getters[name]()
        text = None if value is None or value == {} else _encode(value)
    except Exception as error:
        if type(error) is not LookupError:  # a context variable that has no value
            _warn_once(name, f"reading it raised {type(error).__name__}")
        return None
    if text and len(text) > MAX_CARRIED_BYTES:
        _warn_once(name, f"it has more than {MAX_CARRIED_BYTES:,} bytes")
        return None
    return text


def _warn_once(name: str, reason: str) -> None:
    warn_once(f"The value {name!r} is not carried: {reason}")
