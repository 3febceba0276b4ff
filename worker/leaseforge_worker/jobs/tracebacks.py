"""Formats tracebacks like Python does, but each stack only once.

Python reads and parses the source line of every frame. That takes longer than all other work for a failed job, and
during an outage thousands of jobs fail at the same place.
"""

from traceback import TracebackException, format_tb
from types import TracebackType

_MAX_FRAMES = 30
"""A stack keeps this many frames, the innermost ones."""
_MAX_CACHED_STACKS = 256
_CAUSE = "\nThe above exception was the direct cause of the following exception:\n\n"
_CONTEXT = "\nDuring handling of the above exception, another exception occurred:\n\n"
_WITH_HINTS = (SyntaxError, NameError, AttributeError, ImportError)
"""Python adds a source line or a suggestion to the message of these errors."""

_cached_stacks: dict[tuple[object, ...], str] = {}


def format_traceback(error: BaseException) -> str:
    """Formats the error and its causes, without the frames that called the task. Never raises."""
    stack = error.__traceback__.tb_next if error.__traceback__ else None
    while stack and stack.tb_next and _only_calls_task(stack.tb_frame.f_globals):
        stack = stack.tb_next
    try:
        return _format_chain(error, stack) or "".join(_summarise(error, stack, _MAX_FRAMES).format())
    except Exception as broken:
        return f"(its traceback cannot be written: {type(broken).__name__})"


def _only_calls_task(module: dict[str, object]) -> bool:
    return module.get("__package__") in ("leaseforge.tasks", "leaseforge.steps") or "HIDE_IN_TRACEBACKS" in module


def _summarise(error: BaseException, stack: TracebackType | None, frames: int) -> TracebackException:
    return TracebackException(type(error), error, stack, limit=-frames, compact=True)


def _format_chain(error: BaseException, stack: TracebackType | None) -> str | None:
    """Returns None if the chain contains a cycle, or an exception group, which has a nested layout."""
    text = ""
    seen = set()
    while id(error) not in seen and not isinstance(error, BaseExceptionGroup):
        seen.add(id(error))
        text = _format_stack(stack) + _format_message(error, stack) + text
        if error.__cause__ is not None:
            error, text = error.__cause__, _CAUSE + text
        elif error.__context__ is not None and not error.__suppress_context__:
            error, text = error.__context__, _CONTEXT + text
        else:
            return text
        stack = error.__traceback__
    return None


def _format_message(error: BaseException, stack: TracebackType | None) -> str:
    """Writes the usual `Kind: message` itself, and leaves all other forms to Python."""
    try:
        message = str(error)
    except Exception:
        message = ""
    if not message or isinstance(error, _WITH_HINTS) or hasattr(error, "__notes__"):
        return "".join(_summarise(error, stack, frames=0).format_exception_only())
    kind = type(error)
    module = "" if kind.__module__ in ("builtins", "__main__") else f"{kind.__module__}."
    return f"{module}{kind.__qualname__}: {message}\n"


def _format_stack(stack: TracebackType | None) -> str:
    if stack is None:
        return ""
    positions = []
    entry: TracebackType | None = stack
    while entry is not None:
        code = entry.tb_frame.f_code
        positions.append((code.co_filename, code.co_name, entry.tb_lineno, entry.tb_lasti))
        entry = entry.tb_next
    key = tuple(positions[-_MAX_FRAMES:])
    text = _cached_stacks.get(key)
    if text is None:
        if len(_cached_stacks) >= _MAX_CACHED_STACKS:
            _cached_stacks.clear()
        text = _cached_stacks[key] = "Traceback (most recent call last):\n" + "".join(format_tb(stack, -_MAX_FRAMES))
    return text
