"""Keeps the variables of our frames out of Sentry, in every process. They hold arguments without their names."""

import sys
from traceback import walk_stack
from typing import Any

_OWN_PACKAGES = frozenset({"leaseforge", "leaseforge_worker"})
_CALLED_PACKAGES = sys.stdlib_module_names | {"redis", "pydantic", "msgspec"}
"""We pass them payloads, so their frames count as ours when we call them."""

_is_registered = False


def register_processor() -> None:
    """Applies `drop_own_variables` to all events, if the program has imported Sentry's SDK. It need not be set up."""
    global _is_registered
    if not _is_registered and (add := getattr(sys.modules.get("sentry_sdk.scope"), "add_global_event_processor", None)):
        _is_registered = True
        add(drop_own_variables)


def drop_own_variables(event: dict[str, Any], _hint: object) -> dict[str, Any]:
    """An event processor. The frames of the application keep their variables."""
    callers = (frame.f_globals.get("__name__") for frame, _ in walk_stack(sys._getframe(1)))
    if any(_package_of(module) in _OWN_PACKAGES for module in callers):
        attach_stack(event)
    stacks = [list_frames(stack) for stack in list_stacks(event)]
    has_own_frame = any(_package_of(frame.get("module")) in _OWN_PACKAGES for frames in stacks for frame in frames)
    for frames in stacks:
        is_ours = has_own_frame  # the cause of our error may have only the frames of a library
        for frame in frames:
            package = _package_of(frame.get("module"))
            is_ours = package in _OWN_PACKAGES or (is_ours and package in _CALLED_PACKAGES)
            if is_ours:
                frame.pop("vars", None)
    return event


def list_stacks(event: dict[str, Any]) -> list[dict[str, Any]]:
    """Returns the exceptions and the threads of an event."""
    return [stack for field in ("exception", "threads") for stack in (event.get(field) or {}).get("values", ())]


def list_frames(stack: dict[str, Any]) -> list[dict[str, Any]]:
    """Returns the frames of an exception or a thread, outermost first."""
    return list((stack.get("stacktrace") or {}).get("frames", ()))


def attach_stack(event: dict[str, Any]) -> None:
    """Gives a message its stack without variables. The SDK would add it after all processors, with the variables."""
    options = sys.modules["sentry_sdk"].get_client().options
    if event.keys() & {"type", "exception", "stacktrace", "threads"} or not options.get("attach_stacktrace"):
        return
    frames = [
        {"module": module, "abs_path": frame.f_code.co_filename, "function": frame.f_code.co_name, "lineno": line}
        for frame, line in walk_stack(sys._getframe(2))  # without this function and its processor
        if not (module := str(frame.f_globals.get("__name__"))).startswith("sentry_sdk.")
    ]
    event["threads"] = {"values": [{"stacktrace": {"frames": frames[::-1]}, "crashed": False, "current": True}]}


def _package_of(module: object) -> str:
    return str(module).partition(".")[0]
