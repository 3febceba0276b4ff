"""Converts the results of steps and the values of signals to and from JSON."""

import inspect
from collections.abc import Awaitable, Callable, Coroutine, Hashable
from datetime import timedelta
from functools import lru_cache, partial
from types import AsyncGeneratorType, FunctionType, GeneratorType, NoneType
from typing import Any, NoReturn, get_args, get_origin

from leaseforge.common.text import truncate
from leaseforge.model.retry_policy import Continue
from leaseforge.model.steps import MAX_VALUE_BYTES
from leaseforge.steps.waits import BadStep
from leaseforge.tasks.definition import AnyTask, Task
from leaseforge.tasks.enqueuer import JobHandle
from leaseforge.tasks.errors import StepExit
from leaseforge.tasks.signatures import resolve_return_annotation, without_continue
from leaseforge.values import payloads
from leaseforge.values.annotations import MISSING
from leaseforge.values.changed_types import ChangedValue, LostValue, ValueDecoder

_PLACEHOLDER = b'{"leaseforge_unstored":'
"""The start of a placeholder. save_step.lua has the same text."""
_REFUSED = "has a result that is too large: "
_MAX_PROBLEM_BYTES = 300
_WRAPPERS = (partial, Task)
_ITERATORS = (GeneratorType, AsyncGeneratorType, map, filter)
_TYPE_ERRORS = (TypeError, NameError, RecursionError)  # the last for a recursive alias
_FIX_RESULT = "Name its type in the return annotation of the step's function"
_FIX_SIGNAL = "Pass its type to `wait_for`"


def result_decoder(function: Callable[..., Any]) -> ValueDecoder:
    """Returns the decoder for the function's return annotation. An unusable annotation counts as missing."""
    while isinstance(function, _WRAPPERS):
        function = function.func if isinstance(function, partial) else function.function
    if isinstance(task := getattr(function, "__self__", None), Task) and function.__name__ in ("enqueue", "aenqueue"):
        return ValueDecoder(create=lambda _annotation: partial(_decode_handle, task))
    if isinstance(function, type):
        return _decoder(function)
    if type(function) is not FunctionType and not inspect.isroutine(function):
        function = type(function).__call__
    try:
        annotation = resolve_return_annotation(function)
    except Exception as error:  # an annotation can be any expression
        return ValueDecoder(MISSING, f"The return annotation of the step's function is unknown ({error}). Import it")
    if type(annotation) is not type or annotation is Continue:  # most are plain classes
        if get_origin(annotation) in (Awaitable, Coroutine):
            annotation = get_args(annotation)[-1]
        annotation = without_continue(annotation)
    return _decoder(annotation)


def _decode_handle(task: AnyTask, value: bytes) -> JobHandle[Any] | None:
    """A test skips the step with None, and a step that called the task directly before a deploy has stored None."""
    handle: JobHandle[Any] | None = _decoder(JobHandle | None).decode(value)
    return None if handle is None else JobHandle(handle.id, handle.queue, handle.created, task.original)


def _decoder(annotation: Any) -> ValueDecoder:
    return (_cached_decoder if _is_hashable(annotation) else _create_decoder)(annotation)


def _create_decoder(annotation: Any) -> ValueDecoder:
    try:
        return ValueDecoder(annotation, _FIX_RESULT)
    except _TYPE_ERRORS as error:
        return ValueDecoder(MISSING, f"The return annotation of the step's function is unusable ({error}). Change it")


def signal_decoder(annotation: object) -> ValueDecoder:
    """Returns the decoder for the second argument of `wait_for`."""
    if isinstance(annotation, int | float | timedelta):
        raise BadStep("has a duration in place of the signal's type: pass it as `timeout=`")
    return (_cached_signal_decoder if _is_hashable(annotation) else _create_signal_decoder)(annotation)


def _create_signal_decoder(annotation: Any) -> ValueDecoder:
    """Refuses an unusable type, because a signal over HTTP has no class that could take its place."""
    try:
        decoder = ValueDecoder(annotation, _FIX_SIGNAL, always_validates=True)
    except _TYPE_ERRORS as error:
        raise BadStep(f"has a type that cannot be stored: {error}") from None
    if reason := payloads.find_unchecked_rules(annotation):
        raise BadStep(f"cannot check the constraints of its type: {reason}")
    return decoder


_cached_decoder = lru_cache(256)(_create_decoder)
_cached_signal_decoder = lru_cache(256)(_create_signal_decoder)


def _is_hashable(annotation: Hashable) -> bool:
    try:
        hash(annotation)
    except TypeError:
        return False
    return True


def encode_result(result: object, decoder: ValueDecoder) -> tuple[bytes, str]:
    """Returns the JSON of a step's result, and its mark. Raises BadStep if the function has not done its work yet."""
    if inspect.iscoroutine(result):
        result.close()
        raise BadStep("returned a coroutine: use AsyncSteps in an `async def` task, and await inside the function")
    if isinstance(result, _ITERATORS):
        raise BadStep("returned an iterator whose code has not run: return a list")
    if result is None:
        return b"", ""
    try:
        return decoder.encode(result, MAX_VALUE_BYTES)
    except (Exception, StepExit) as error:
        problem = f"returned {type(result).__name__}, which is not JSON ({error}): return plain data or an id"
    return placeholder(problem), ""


def read_stored(read: Callable[[], Any], refuse_on_use: Callable[[str, ChangedValue], Any]) -> Any:
    """Returns a stored result or signal. For one that has changed, it returns a placeholder."""
    try:
        return read()
    except LostValue as error:
        return refuse_on_use(f"has an incomplete value: {error}. Then retry the job with `from_step`", error)
    except ChangedValue as error:
        problem = f"has a value that JSON has changed: {error}, and retry the job. The step does not run again"
        return refuse_on_use(problem, error)
    except Exception as error:  # validators of the class can raise anything
        raise BadStep(
            f"has a value that does not fit its type ({error}): "
            "fix the type and retry the job, or retry it with `from_step` to get a new value"
        ) from None


# Results that cannot be stored or used


def placeholder(problem: str) -> bytes:
    """Returns what is stored in place of a result. The function has done its work, so it must not run again."""
    return _PLACEHOLDER + payloads.encode_json(truncate(problem, _MAX_PROBLEM_BYTES)) + b"}"


def read_placeholder(value: bytes | None) -> str:
    """Returns why a result was not stored, or '' if the value is a result."""
    if not value or not value.startswith(_PLACEHOLDER):
        return ""
    return str(payloads.decode_result(value[len(_PLACEHOLDER) : -1]))


def refusal(problem: str) -> bytes:
    """Returns the placeholder for a result without room. No attempt gets past it, because a use could go unnoticed."""
    return placeholder(_REFUSED + problem)


def is_refusal(problem: str) -> bool:
    """Returns whether a placeholder with this text comes from `refusal`."""
    return problem.startswith(_REFUSED)


class UnstoredResult:
    """Takes the place of an unstored or changed result. A task may ignore it, but any use ends the attempt."""

    model_validate_json = None
    """Makes the JSON encoder ask for `model_dump`, so that encoding counts as a use."""

    def __init__(self, refuse: Callable[[], NoReturn]) -> None:
        self._refuse = refuse

    def _use(self, *_args: object, **_kwargs: object) -> NoReturn:
        self._refuse()

    def __getattr__(self, name: str) -> NoReturn:
        if name.startswith("_"):  # libraries probe for such names
            raise AttributeError(name)
        self._refuse()

    def __repr__(self) -> str:
        return type(self).__name__

    __bool__ = __str__ = __format__ = __eq__ = __hash__ = __lt__ = __le__ = __gt__ = __ge__ = __call__ = _use
    __iter__ = __len__ = __getitem__ = __setitem__ = __contains__ = __int__ = __float__ = __round__ = __neg__ = _use
    __add__ = __radd__ = __sub__ = __rsub__ = __mul__ = __rmul__ = __truediv__ = __rtruediv__ = __or__ = __ror__ = _use


def unstored_result(
    step: str, problem: str, refuse: Callable[[], NoReturn], changed: ChangedValue | None = None
) -> UnstoredResult:
    """Returns a placeholder whose class is named after the cause, because a TypeError shows only that name.

    For a changed result, `isinstance` sees its class and `repr` its decoded value, because debuggers and error
    trackers call them too. So `if isinstance(row, dict)` leads to the use, and does not skip it in silence.
    """
    name = f"<placeholder: step {step!r} {problem}>".replace("\0", "")
    members: dict[str, Any] = {}
    if changed is not None and changed.cls is not NoneType:
        cls, value = changed.cls, changed.value
        members = {"__class__": property(lambda _: cls), "__repr__": lambda _: repr(value)}
    created: UnstoredResult = type(name, (UnstoredResult,), members)(refuse)
    return created
