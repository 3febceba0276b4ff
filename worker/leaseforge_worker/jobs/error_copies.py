"""Copies an exception without its secrets, for error trackers. A child process sends such a copy to its worker.

Pickling would drop the traceback, and would run code of the exception's class in the worker.
"""

from collections.abc import Iterator, Sequence
from contextlib import suppress
from traceback import walk_tb
from types import FunctionType, TracebackType

import msgspec

from leaseforge.common.redaction import redact_and_cut
from leaseforge.model.limits import MAX_MESSAGE_BYTES

_MAX_CAUSES = 5
_MAX_FRAMES = 100


class ErrorCopy(msgspec.Struct, frozen=True):
    """One exception without its variables. Each frame is module, file, function and line."""

    module: str
    kind: str
    message: str
    frames: Sequence[tuple[str, str, str, int]] = ()


def copy_error(error: BaseException) -> list[ErrorCopy]:
    """Copies an exception and its causes, with secrets masked. Returns [] if it cannot be read."""
    try:
        copies = [_copy_one(link) for link, _ in zip(_chain(error), range(1 + _MAX_CAUSES), strict=False)]
        msgspec.msgpack.encode(copies)  # a file name may not be valid Unicode
    except BaseException:  # the class of the error may override anything
        return []
    return copies


def rebuild_error(copies: Sequence[ErrorCopy], original: BaseException | None = None) -> BaseException:
    """Returns an exception with the class name, message, traceback and causes of the copied one.

    With the `original`, it has that class too, unless the class needs its attributes to print the message.
    """
    first, *causes = copies
    error = _create_error(first, original)
    error.__cause__ = rebuild_error(causes) if causes else None
    for module, file, function, line in reversed(first.frames):
        code = _empty_frame.__code__.replace(co_filename=file, co_name=function, co_qualname=function)
        frame = FunctionType(code, {"__name__": module})().gi_frame
        error.__traceback__ = TracebackType(error.__traceback__, frame, -1, line)
    return error


def _create_error(copy: ErrorCopy, original: BaseException | None) -> BaseException:
    if original is not None:
        with suppress(Exception):  # the class may override anything
            error = type(original).__new__(type(original))
            error.args = (copy.message,)
            if str(error) == copy.message:
                return error
    stand_in: type[Exception] = type(copy.kind, (Exception,), {"__module__": copy.module})
    return stand_in(copy.message)


def _empty_frame() -> Iterator[None]:
    """Python has no constructor for frames, but a generator has one before it starts."""
    yield


def _chain(error: BaseException | None) -> Iterator[BaseException]:
    while error is not None:
        yield error
        if isinstance(error, BaseExceptionGroup):
            error = error.exceptions[0]
        else:
            error = error.__cause__ if error.__suppress_context__ else error.__context__


def _copy_one(error: BaseException) -> ErrorCopy:
    frames = [
        (str(frame.f_globals.get("__name__", "")), frame.f_code.co_filename, frame.f_code.co_name, line or 0)
        for frame, line in walk_tb(error.__traceback__)
    ]
    message = redact_and_cut(str(error), MAX_MESSAGE_BYTES)
    return ErrorCopy(str(type(error).__module__), type(error).__name__, message, frames[-_MAX_FRAMES:])
