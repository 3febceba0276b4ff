"""Reads the value of a signal that an operator has typed, and checks it against the type of the wait."""

from collections.abc import Callable, Iterable
from dataclasses import dataclass
from typing import Any

import msgspec
from msgspec import inspect

from leaseforge.common.typed_text import trim, unquote
from leaseforge.model.errors import BadInput, FieldProblem
from leaseforge.model.limits import LARGE_VALUE_BYTES
from leaseforge.model.steps import Step
from leaseforge.values import payloads
from leaseforge.values.value_shapes import read_shape
from leaseforge_console.formatting.payloads import visible
from leaseforge_console.job_detail.json_text import check_unmasked, find_json_error

_CONTAINERS = (inspect.AnyType, inspect.CollectionType, inspect.TupleType, inspect.DictType, inspect.TypedDictType)
_CONSTANTS = {"true": "true", "false": "false", "none": "null"}
_EXAMPLES = {
    "datetime": "2030-01-31T18:00:00+01:00",
    "date": "2030-01-31",
    "time": "18:00:00",
    "timedelta": "PT90M",
    "Decimal": "49.90",
}


@dataclass(frozen=True, slots=True)
class SignalField:
    """The field for the value. It has several lines if the value can be a list or an object.

    `options` has the values and the labels of a select, if the waits take only a few values.
    """

    hint: str
    is_json: bool
    options: list[tuple[str, str]] | None = None


def describe_field(steps: Iterable[Step]) -> SignalField:
    """Says what the waits expect."""
    shapes = {expected_type(step): step for step in steps}
    if len(shapes) == 1 and (options := _list_options(*shapes)):
        return SignalField("", is_json=False, options=[("", "Choose…"), *options])
    decoders = [_decoder(shape) for shape in shapes]
    expected = " or ".join(_describe_type(step) for shape, step in shapes.items() if shape)
    is_json = any(_takes_containers(shape) for shape in shapes)
    hints = [
        f"The task expects {expected}." if expected else "",
        "Put text in double quotes." if is_json else "Quotes are optional.",
        "" if any(_find_problem(decode, "null") for decode in decoders) else "Leave empty for null.",
    ]
    return SignalField(" ".join(filter(None, hints)), is_json)


def read_signal(typed: str, step: Step) -> bytes:
    """Returns the value as JSON. Text, dates, decimals, UUIDs and literals need no quotes. Raises BadInput."""
    text, decode = trim(typed).encode(errors="replace").decode(), _decoder(expected_type(step))
    fault = find_json_error(text or "null")
    readings = [] if fault else [text or "null"]
    if text and not _takes_containers(expected_type(step)):
        readings += [msgspec.json.encode(each).decode() for each in (text, unquote(text))]
    if constant := _CONSTANTS.get(text.lower()):  # last, so that a wait for text gets "True" as typed
        readings.append(constant)
    if not readings:
        raise _bad_value(f"Enter JSON, with text in double quotes. {str(fault).removesuffix('.')}")
    value = next((each.encode() for each in readings if not _find_problem(decode, each)), None)
    if value is None:
        problem = _find_problem(decode, readings[0]) if text.startswith(("{", "[")) else ""
        expected = f"{'The' if text else 'Enter a value. The'} task expects {_describe_type(step)}"
        raise _bad_value(f"{expected}. {problem}" if problem else expected)
    if len(value) > LARGE_VALUE_BYTES:
        raise _bad_value(f"must be at most {LARGE_VALUE_BYTES:,} bytes")
    check_unmasked(value.decode(), "value")
    return value


def expected_type(step: Step) -> str:
    """The most exact description of the type that the wait has."""
    return step.value_shape or step.value_type


def _decoder(shape: str) -> Callable[[bytes], Any]:
    return payloads.decoder(read_shape(shape))


def _takes_containers(shape: str) -> bool:
    """True if the value can be a list or an object. Its text needs quotes, so that mistakes in the JSON show."""
    return any(isinstance(member, _CONTAINERS) for member in _list_members(shape))


def _list_members(shape: str) -> tuple[inspect.Type, ...]:
    info = inspect.type_info(read_shape(shape))
    return info.types if isinstance(info, inspect.UnionType) else (info,)


def _list_options(shape: str) -> list[tuple[str, str]]:
    """Returns the JSON and the label of each value of a boolean, a literal or an enum. Empty for other types."""
    values: list[object] = []
    for member in _list_members(shape):
        if isinstance(member, inspect.LiteralType):
            values += member.values
        elif isinstance(member, inspect.BoolType):
            values += [True, False]
        elif isinstance(member, inspect.NoneType):
            values.append(None)
        else:
            return []
    return [(msgspec.json.encode(value).decode(), visible(str(value)) or '""') for value in values]


def _describe_type(step: Step) -> str:
    example = _EXAMPLES.get(expected_type(step).partition("(")[0].removesuffix(" | None"))
    has_name = step.value_shape and step.value_type.isidentifier()
    name = f"{step.value_type}: {step.value_shape}" if has_name else expected_type(step)
    return f"{name}, such as {example}" if example else name


def _find_problem(decode: Callable[[bytes], Any], json: str) -> str:
    try:
        decode(json.encode())
    except (ValueError, ArithmeticError, msgspec.MsgspecError) as error:
        return str(error)
    return ""


def _bad_value(message: str) -> BadInput:
    return BadInput([FieldProblem("value", message)])
