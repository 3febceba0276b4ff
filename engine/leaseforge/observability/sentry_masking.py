"""Masks the secrets in the Sentry events of a job. Sentry's own filter reads only the names of variables."""

import sys
from collections.abc import Iterable, Iterator, Mapping, Sequence
from traceback import walk_stack
from typing import Any

from leaseforge.common.redaction import MASK, is_secret, item_name, redacted_text
from leaseforge.model.payloads import decode_result

_TEXT_FIELDS = ("logentry", "message", "breadcrumbs", "extra")
_OWN_PACKAGES = ("leaseforge", "leaseforge_worker")
_QUOTES = "'\""
"""The SDK sends the `repr` of a string."""
_MAX_DEPTH = 10
_MIN_SECRET_LENGTH = 6
"""A shorter value would also be found in harmless text."""


def mask_event(event: dict[str, Any], _hint: object, payload: bytes = b"") -> dict[str, Any]:
    """An event processor. A secret that the payload or a variable names is also masked where it has no such name."""
    _attach_stack(event)
    stacks = [stack for field in ("exception", "threads") for stack in (event.get(field) or {}).get("values", ())]
    frames = [frame for stack in stacks for frame in (stack.get("stacktrace") or {}).get("frames", ())]
    found = _find_secrets("", [_read_payload(payload), *(frame.get("vars") for frame in frames)])
    secrets = sorted(set(found), key=len, reverse=True)  # one may be a part of another
    for frame in frames:
        if str(frame.get("module")).partition(".")[0] in _OWN_PACKAGES:
            frame.pop("vars", None)  # they hold the arguments without their names
        elif frame.get("vars"):
            frame["vars"] = _mask("", frame["vars"], secrets)
    for stack in stacks:
        if stack.get("value"):
            stack["value"] = _mask("", stack["value"], secrets)
    return event | {field: _mask("", event[field], secrets) for field in _TEXT_FIELDS if field in event}


def _read_payload(payload: bytes) -> object:
    try:
        return decode_result(payload)
    except RecursionError:
        return None


def _attach_stack(event: dict[str, Any]) -> None:
    """Gives a message its stack without variables. The SDK would add it after all processors, with the variables."""
    options = sys.modules["sentry_sdk"].get_client().options
    if event.keys() & {"type", "exception", "stacktrace", "threads"} or not options.get("attach_stacktrace"):
        return
    frames = [
        {"module": module, "abs_path": frame.f_code.co_filename, "function": frame.f_code.co_name, "lineno": line}
        for frame, line in walk_stack(sys._getframe())
        if not (module := str(frame.f_globals.get("__name__"))).startswith(("sentry_sdk.", __name__))
    ]
    event["threads"] = {"values": [{"stacktrace": {"frames": frames[::-1]}, "crashed": False, "current": True}]}


def _find_secrets(name: str, value: object, depth: int = 0) -> Iterator[str]:
    if isinstance(value, str):
        text = value.strip(_QUOTES)
        if len(text) >= _MIN_SECRET_LENGTH and is_secret(name, text):
            yield text
    elif isinstance(value, Mapping) and depth < _MAX_DEPTH:
        for key, item in value.items():
            yield from _find_secrets(str(key), item, depth + 1)
    elif isinstance(value, list) and depth < _MAX_DEPTH:
        for own_name, item in _name_items(name, value):
            yield from _find_secrets(own_name, item, depth + 1)


def _name_items(list_name: str, items: Iterable[object]) -> Iterator[tuple[str, object]]:
    previous = None
    for item in items:
        yield item_name(list_name, previous), item
        previous = item.strip(_QUOTES) if isinstance(item, str) else None


def _mask(name: str, value: object, secrets: Sequence[str], depth: int = 0) -> object:
    if is_secret(name, value) or depth > _MAX_DEPTH:
        return MASK
    if isinstance(value, Mapping):
        return {key: _mask(str(key), item, secrets, depth + 1) for key, item in value.items()}
    if isinstance(value, list | tuple | set | frozenset):
        return [_mask(own_name, item, secrets, depth + 1) for own_name, item in _name_items("", value)]
    text = original = value if isinstance(value, str) else _describe(value)
    for secret in secrets:
        text = text.replace(secret, MASK)
    text = redacted_text(text)
    return value if text == original else text


def _describe(value: object) -> str:
    try:
        return repr(value)
    except Exception:  # if a processor fails, Sentry sends the event unmasked
        return ""
