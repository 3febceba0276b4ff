"""Checks the payload of a form against the JSON Schema that a worker has published for its task.

A schema can be outdated, or stricter than its task. So a form that refuses a payload offers "Send anyway".
"""

import asyncio
import time
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from datetime import date, datetime, timedelta
from datetime import time as time_of_day
from decimal import Decimal
from functools import partial
from itertools import islice
from typing import Any
from uuid import UUID

import msgspec
lazy import regex
lazy from jsonschema import Draft202012Validator, FormatChecker, ValidationError, validators
lazy from referencing import Registry

from leaseforge.common.text import plural, truncate
from leaseforge.features.workers.task_info import payload_schema_call
from leaseforge.model import limits
from leaseforge.store.async_store import Store
from leaseforge.tasks.arguments import META_FIELD
from leaseforge_console.formatting.payloads import is_hidden, visible
from leaseforge_console.web.forms import FormData
from leaseforge_control.masking import masked_name

MAX_CHECK_S = 2.0
"""CPU time for one payload."""
MAX_MISMATCHES = 100
_MAX_DESCRIBED = 5
FORMATS: Mapping[str, tuple[type, str]] = {
    "date": (date, "a date, as in 2027-03-14"),
    "date-time": (datetime, "a date and time, as in 2027-03-14T09:30:00Z"),
    "time": (time_of_day, "a time, as in 09:30:00Z"),
    "duration": (timedelta, "a duration, as in PT90S"),
    "uuid": (UUID, "a UUID"),
    "decimal": (Decimal, "a number, as in 12.50"),
}
"""The formats of strings that are checked."""
_TYPES = {
    "string": "text",
    "integer": "a whole number",
    "number": "a number",
    "boolean": "true or false",
    "array": "a list",
    "object": "an object",
}
_RULES = {
    "minimum": "must be {:,} at least",
    "maximum": "must be {:,} at most",
    "exclusiveMinimum": "must be above {:,}",
    "exclusiveMaximum": "must be below {:,}",
    "multipleOf": "must be a multiple of {:,}",
    "minLength": "must be {:,} characters at least",
    "maxLength": "must be {:,} characters at most",
    "minItems": "must have {:,} or more items",
    "maxItems": "must have {:,} or fewer items",
    "minProperties": "must have {:,} or more fields",
    "maxProperties": "must have {:,} or fewer fields",
    "pattern": "must match the pattern {:.100}",
}


@dataclass(frozen=True, slots=True)
class Mismatch:
    """A broken rule, and the names and positions that lead to its value. It has no value, which may be a secret."""

    path: tuple[str | int, ...]
    rule: str

    def __str__(self) -> str:
        return f"{_format_path(self.path)} {self.rule}"


async def read_schema(store: Store, job_type: str) -> bytes | None:
    """Returns the published schema of a type as it was typed, or None."""
    if not 0 < len(job_type.encode(errors="replace")) <= limits.MAX_TYPE_BYTES:
        return None
    return await store.run(payload_schema_call(job_type))


def is_sent_anyway(form: FormData) -> bool:
    """Returns whether the user has chosen "Send anyway"."""
    return bool(form.text("anyway"))


async def check_schema(store: Store, form: FormData, job_type: str, payload: bytes) -> list[Mismatch]:
    """Returns the reasons to refuse the final payload of a form."""
    published = None if is_sent_anyway(form) else await read_schema(store, job_type)
    return await asyncio.to_thread(find_mismatches, published, payload) if published else []


def describe_mismatches(mismatches: Sequence[Mismatch]) -> str:
    """Returns the error of an editor, without a final full stop."""
    more = [f"and {len(mismatches) - _MAX_DESCRIBED:,} more"] if mismatches[_MAX_DESCRIBED:] else []
    return f"Does not fit the task: {'; '.join([*map(str, mismatches[:_MAX_DESCRIBED]), *more])}"


def has_format(value: object, format: str) -> bool:
    """Returns whether a worker can read a string in one of `FORMATS`. Other values have any format."""
    try:
        return not isinstance(value, str) or msgspec.convert(value, FORMATS[format][0]) is not None
    except msgspec.ValidationError:
        return False


def find_mismatches(published: bytes, payload: bytes) -> list[Mismatch]:
    """Returns up to `MAX_MISMATCHES`. A schema that cannot be used refuses nothing."""
    try:
        value = msgspec.json.decode(payload or b"null")
    except msgspec.ValidationError:
        return [Mismatch((), "has a number that is too large")]
    except msgspec.DecodeError, UnicodeDecodeError, RecursionError:
        return [Mismatch((), "must be JSON")]
    if isinstance(value, dict):
        value.pop(META_FIELD, None)
    try:
        schema = msgspec.json.decode(published)
        if value is None and "default" in schema:
            return []
        validator = _create_validator(schema)
        found = _list_mismatches(validator, value)
        if found and value is None:
            # Without a payload, the names of the missing arguments help most.
            return [each for each in _list_mismatches(validator, {}) if each.path] or found
        return found
    except TimeoutError:
        return [Mismatch((), "takes too long to check")]
    except ImportError:  # an incomplete installation must not switch the check off
        raise
    except Exception:  # a model can publish anything, such as a reference to another document
        return []


def _list_mismatches(validator: Any, value: object) -> list[Mismatch]:
    errors = islice(validator.iter_errors(value), MAX_MISMATCHES)
    return list(islice(dict.fromkeys(each for error in errors for each in _explain(error)), MAX_MISMATCHES))


def _explain(error: ValidationError) -> Iterator[Mismatch]:
    """The library's own messages quote the value."""
    path, limit = tuple(error.absolute_path), error.validator_value
    match error.validator:
        case "required":
            yield from (Mismatch((*path, name), "is required") for name in limit if name not in error.instance)
        case "additionalProperties":
            known = error.schema.get("properties", ())
            yield from (Mismatch((*path, name), "is unknown") for name in error.instance if name not in known)
        case _ if "propertyNames" in error.absolute_schema_path:
            yield Mismatch(path, "has a name that is not allowed")
        case "type":
            names = [limit] if isinstance(limit, str) else limit
            yield Mismatch(path, f"must be {' or '.join(_TYPES.get(name, name) for name in names)}")
        case "format":
            yield Mismatch(path, f"must be {FORMATS[limit][1]}")
        case "enum" | "const":
            choices = msgspec.json.format(msgspec.json.encode(limit), indent=0).decode()
            choices = f"one of {choices[1:-1]}" if error.validator == "enum" else choices
            yield Mismatch(path, f"must be {visible(truncate(choices, 200))}")
        case "items":
            yield Mismatch(path, f"must have {plural(len(error.schema.get('prefixItems', ())), 'item')} at most")
        case keyword if keyword in _RULES:
            yield Mismatch(path, _RULES[keyword].format(limit))
        case _:
            yield Mismatch(path, "has none of the allowed forms")


def _format_path(path: Sequence[str | int]) -> str:
    """Ends at a secret, because pages mask the names inside it too."""
    text = ""
    for step in path:
        text += f"[{step}]" if isinstance(step, int) else f".{truncate(masked_name(step), 60)}"
        if isinstance(step, str) and is_hidden(step, "["):
            break
    return visible(text.removeprefix(".")) or "the payload"


def _create_validator(schema: Any) -> Any:
    """Returns a validator that fetches no references, and raises TimeoutError after `MAX_CHECK_S`."""
    deadline = time.thread_time() + MAX_CHECK_S
    keywords = {
        "anyOf": partial(_check_options, deadline),
        "oneOf": partial(_check_options, deadline),
        "pattern": partial(_check_pattern, deadline),
        "patternProperties": partial(_check_members_by_pattern, deadline),
        "multipleOf": _check_multiple,
        "type": _check_type,
        "uniqueItems": lambda *_: (),  # a worker accepts duplicates in a set
    }
    # A worker does not take 1.0 for a whole number.
    types = Draft202012Validator.TYPE_CHECKER.redefine("integer", lambda _, value: type(value) is int)
    formats = FormatChecker(formats=())
    for name in FORMATS:
        formats.checks(name)(partial(has_format, format=name))
    validator_class = validators.extend(Draft202012Validator, keywords, type_checker=types)
    return validator_class(schema, registry=Registry(), format_checker=formats)


def _check_options(deadline: float, validator: Any, options: Any, value: Any, _: Any) -> Iterator[ValidationError]:
    """Reports the error of the only option that has the value's type and tag.

    It leaves each option at its first error. The library collects them all, which takes exponential time in a tree.
    """
    _measure_time_left(deadline)
    errors = []
    for option in options:
        if (error := next(validator.descend(value, option), None)) is None:
            return
        errors.append(error)
    close = [error for error in errors if error.path or error.validator != "type"] or errors[:1]
    if len(close) > 1:
        close = [error for error in close if len(error.path) != 1 or error.validator not in ("enum", "const")]
    yield close[0] if len(close) == 1 else ValidationError("no option fits")


def _check_type(validator: Any, names: Any, value: Any, schema: Any) -> Iterator[ValidationError]:
    """A worker also reads a number as a `Decimal`, although its schema names only text."""
    if schema.get("format") != "decimal" or type(value) not in (int, float):
        yield from Draft202012Validator.VALIDATORS["type"](validator, names, value, schema)


def _check_multiple(validator: Any, factor: float, value: Any, schema: Any) -> Iterator[ValidationError]:
    """Leaves fractions to the worker: with floats, 19.99 is not a multiple of 0.01."""
    if factor % 1 == 0:
        yield from Draft202012Validator.VALIDATORS["multipleOf"](validator, factor, value, schema)


def _check_pattern(deadline: float, _validator: Any, pattern: str, value: Any, _: Any) -> Iterator[ValidationError]:
    """`re` has no timeout, and would stop the whole server while it backtracks."""
    if isinstance(value, str) and not regex.search(pattern, value, timeout=_measure_time_left(deadline)):
        yield ValidationError("no match")


def _check_members_by_pattern(
    deadline: float, validator: Any, schemas: Any, value: Any, _: Any
) -> Iterator[ValidationError]:
    for name, member in value.items() if isinstance(value, dict) else ():
        for pattern, schema in schemas.items():
            if regex.search(pattern, name, timeout=_measure_time_left(deadline)):
                yield from validator.descend(member, schema, path=name)


def _measure_time_left(deadline: float) -> float:
    if (seconds := deadline - time.thread_time()) <= 0:
        raise TimeoutError
    return seconds
