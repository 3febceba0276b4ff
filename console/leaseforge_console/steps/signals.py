"""Reads the value of a signal that an operator has typed."""

import re

import msgspec

from leaseforge.model import payloads
from leaseforge.model.errors import BadInput, FieldProblem
from leaseforge.model.steps import MAX_VALUE_BYTES
from leaseforge.model.typed_text import trim
from leaseforge_console.job_detail.json_text import find_json_error

_BUILT_IN = {each.__name__: each for each in (str, int, float, bool, list, dict)}
_TYPE = re.compile(r"(?P<name>\w+)(\[[^|]*\])?(?P<optional> \| None)?")


def read_signal(typed: str, value_type: str) -> bytes:
    """Returns the value as JSON. Text for a `str` needs no quotes. Raises BadInput.

    Only built-in types are checked here, without their items. The task checks the rest.
    """
    text, parts = trim(typed) or "null", _TYPE.fullmatch(value_type)
    expected = _BUILT_IN.get(parts["name"]) if parts else None
    if expected is str and trim(typed) and (not text.startswith('"') or find_json_error(text)):
        text = msgspec.json.encode(text.encode(errors="replace").decode()).decode()
    if fault := find_json_error(text):
        raise _bad_value(f"Enter JSON, with text in double quotes. {str(fault).removesuffix('.')}")
    if len(value := text.encode()) > MAX_VALUE_BYTES:
        raise _bad_value(f"must be at most {MAX_VALUE_BYTES:,} bytes")
    if parts and expected and not (parts["optional"] and text == "null"):
        try:
            payloads.decoder(expected)(value)
        except (ValueError, msgspec.MsgspecError):
            raise _bad_value(f"The task expects {value_type}") from None
    return value


def _bad_value(message: str) -> BadInput:
    return BadInput([FieldProblem("value", message)])
