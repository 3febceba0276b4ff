"""Masks the secrets in the Sentry events of a job. Sentry's own filter reads only the names of variables."""

from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping
from typing import Any

from leaseforge.common.redaction import MASK, is_secret, item_name, redacted_text
from leaseforge.common.sentry_frames import attach_stack, list_frames, list_stacks
from leaseforge.values.payloads import decode_result

_TEXT_FIELDS = ("logentry", "message", "breadcrumbs", "extra")
_QUOTES = "'\""
"""The SDK sends the `repr` of a string."""
_MAX_DEPTH = 10
_MIN_SECRET_LENGTH = 6
"""A shorter value would also be found in harmless text."""

type _Secrets = Mapping[str, set[str]]
"""Secrets by their last characters, so that a text is not searched for each of thousands."""


def mask_event(event: dict[str, Any], _hint: object, payload: bytes = b"") -> dict[str, Any]:
    """An event processor. A secret that the payload or a variable names is also masked where it has no such name."""
    attach_stack(event)
    stacks = list_stacks(event)
    frames = [frame for stack in stacks for frame in list_frames(stack)]
    found = _find_secrets("", [_read_payload(payload), *(frame.get("vars") for frame in frames)])
    secrets: _Secrets = defaultdict(set)
    for secret in found:
        secrets[secret[-_MIN_SECRET_LENGTH:]].add(secret)
    for frame in frames:
        if frame.get("vars"):
            frame["vars"] = _mask("", frame["vars"], secrets)
    for stack in stacks:
        if stack.get("value"):
            stack["value"] = _mask("", stack["value"], secrets)
    if contexts := event.get("contexts"):  # an id of the trace can look like a card number
        masked = {name: _mask(name, value, secrets) for name, value in contexts.items() if name != "trace"}
        event["contexts"] = contexts | masked
    return event | {field: _mask("", event[field], secrets) for field in _TEXT_FIELDS if field in event}


def _read_payload(payload: bytes) -> object:
    try:
        return decode_result(payload)
    except RecursionError:
        return None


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


def _mask(name: str, value: object, secrets: _Secrets, depth: int = 0) -> object:
    if is_secret(name, value) or depth > _MAX_DEPTH:
        return MASK
    if isinstance(value, Mapping):
        return {key: _mask(str(key), item, secrets, depth + 1) for key, item in value.items()}
    if isinstance(value, list | tuple | set | frozenset):
        return [_mask(own_name, item, secrets, depth + 1) for own_name, item in _name_items("", value)]
    text = original = value if isinstance(value, str) else _describe(value)
    text = redacted_text(_replace_secrets(text, secrets) if secrets else text)
    return value if text == original else text


def _replace_secrets(text: str, secrets: _Secrets) -> str:
    ends = {text[start : start + _MIN_SECRET_LENGTH] for start in range(len(text))}
    candidates = [secret for end in ends for secret in secrets.get(end, ())]
    for secret in sorted(candidates, key=len, reverse=True):  # one may be a part of another
        text = text.replace(secret, MASK)
    return text


def _describe(value: object) -> str:
    try:
        return repr(value)
    except Exception:  # if a processor fails, Sentry sends the event unmasked
        return ""
