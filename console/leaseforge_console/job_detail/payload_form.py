"""Builds form fields from a task's JSON Schema, and JSON from their values. Empty fields use the task's default."""

import math
import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Any, Literal

import msgspec

from leaseforge.common.text import truncate
from leaseforge_console.formatting.payloads import visible
from leaseforge_console.job_detail.json_text import FORM_MASK, find_json_error, find_mask, pretty
from leaseforge_console.web.payload_schema import FORMATS, Mismatch, has_format

MAX_FIELDS = 40
MAX_CHOICES = 100
PREFIX = "payload."
_WHOLE = re.compile(r"[+-]?\d{1,30}", re.ASCII)
_NUMBER = re.compile(r"[+-]?(\d{1,30})(\.\d{1,30})?([eE][+-]?\d{1,3})?", re.ASCII)
_MAX_REFERENCES = 5
_KINDS: Mapping[str, Literal["text", "integer", "number", "boolean"]] = {
    "string": "text",
    "integer": "integer",
    "number": "number",
    "boolean": "boolean",
}

Kind = Literal["text", "integer", "number", "boolean", "choice", "json"]


@dataclass(frozen=True, slots=True)
class Field:
    """One member of the payload. `input_name` is its name in the form; `choices` are JSON values as texts."""

    name: str
    input_name: str
    id: str
    kind: Kind
    required: bool
    hint: str
    choices: tuple[str, ...] = ()
    format: str = ""
    value: str = ""
    problem: str = ""

    @property
    def input_type(self) -> str | None:
        """A date input would drop an invalid value."""
        return "date" if self.format == "date" and (not self.value or has_format(self.value, "date")) else None

    @property
    def options(self) -> list[tuple[str, str]] | None:
        """Values and labels of a select, or None for other fields."""
        given = ("true", "false") if self.kind == "boolean" else self.choices
        options = [(value, visible(_plain(msgspec.json.decode(value)))) for value in given]
        if not options:
            return None
        return options if self.required and len(options) == 1 else [("", ""), *options]


@dataclass(frozen=True, slots=True)
class PayloadForm:
    """The fields of a type's payload, in the order its author gave them."""

    type: str
    fields: tuple[Field, ...]

    def filled(self, texts: Mapping[str, str], problems: Mapping[str, str]) -> PayloadForm:
        """Returns the form with values and errors."""
        return replace(
            self,
            fields=tuple(
                replace(field, value=texts.get(field.input_name, ""), problem=problems.get(field.input_name, ""))
                for field in self.fields
            ),
        )


def payload_form(job_type: str, published: bytes | None) -> PayloadForm | None:
    """Builds the form, or returns None if the schema cannot be shown as form fields."""
    try:
        schema = msgspec.json.decode(published or b"null")
    except msgspec.DecodeError, RecursionError:
        return None
    defs = schema.get("$defs") if isinstance(schema, dict) else None
    defs = defs if isinstance(defs, dict) else {}
    top = _resolved(schema, defs)
    members, required = top.get("properties"), top.get("required", [])
    if not isinstance(members, dict) or not 0 < len(members) <= MAX_FIELDS or not isinstance(required, list):
        return None
    fields = (
        _field(number, name, _resolved(member, defs), defs, is_required=name in required)
        for number, (name, member) in enumerate(members.items())
    )
    return PayloadForm(job_type, tuple(fields))


def payload_of(form: PayloadForm, texts: Mapping[str, str]) -> tuple[str, dict[str, str]]:
    """Returns the payload as JSON, and the errors by input name. Invalid input is in the payload as a string."""
    parts: list[str] = []
    problems: dict[str, str] = {}
    for field in form.fields:
        text = texts.get(field.input_name, "")
        if not text.strip():
            continue
        written, problem = _encode(field, text)
        if problem:
            problems[field.input_name], written = problem, _json(text)
        if find_mask(written):
            problems[field.input_name] = "has a masked value: enter the real one"
        parts.append(f"{_json(field.name)}:{written}")
    return pretty("{" + ",".join(parts) + "}"), problems


def place_mismatches(form: PayloadForm, mismatches: Sequence[Mismatch]) -> dict[str, str]:
    """Returns the first error of each field by input name. Returns no error if an error belongs to no field."""
    names: dict[object, str] = {(field.name,): field.input_name for field in form.fields}
    problems: dict[str, str] = {}
    for each in mismatches:
        if each.path[:1] not in names:
            return {}
        problems.setdefault(names[each.path[:1]], str(each) if each.path[1:] else each.rule)
    return problems


def payload_of_texts(texts: Mapping[str, str]) -> str:
    """Returns the input of a form whose schema is gone, with each value as a string."""
    return pretty(_json({name.removeprefix(PREFIX): text for name, text in texts.items() if text.strip()}))


def texts_of(form: PayloadForm, payload: str) -> dict[str, str] | None:
    """Returns the field values, or None if the payload does not fit the fields."""
    if not payload.strip():
        return {}
    if find_json_error(payload) is not None:
        return None
    try:
        members = msgspec.json.decode(payload, type=dict[str, msgspec.Raw])
    except msgspec.MsgspecError, UnicodeDecodeError, RecursionError:
        return None
    by_name = {field.name: field for field in form.fields}
    texts = {}
    for name, raw in members.items():
        field = by_name.get(name)
        written = bytes(raw).decode().strip()
        if field is not None and field.kind != "json" and written == _json(FORM_MASK):
            texts[field.input_name] = FORM_MASK
            continue
        text = _format(field, written) if field is not None else None
        if field is None or text is None or not text.strip() or _encode(field, text)[1]:
            return None
        texts[field.input_name] = text
    return texts


def _field(number: int, name: str, member: Mapping[str, Any], defs: Mapping[str, Any], *, is_required: bool) -> Field:
    field = Field(name, f"{PREFIX}{name}", f"payload-{number}", "json", is_required, "")
    choices = member.get("enum")
    if isinstance(choices, list) and 0 < len(choices) <= MAX_CHOICES:
        field = replace(field, kind="choice", choices=tuple(_json(choice) for choice in choices))
    elif kind := _KINDS.get(str(member.get("type"))):
        field = replace(field, kind=kind, format=str(member.get("format", "")) if kind == "text" else "")
    return replace(field, hint=" ".join(_hints(field, member, defs)))


def _hints(field: Field, member: Mapping[str, Any], defs: Mapping[str, Any]) -> Iterator[str]:
    if isinstance(description := member.get("description"), str) and description.strip():
        yield description.strip()[:300].rstrip(".") + "."
    if field.kind == "json":
        yield f"As JSON{_name_members(member, defs)}."
    if field.format in FORMATS and field.format != "date":  # a date input shows the user's own format
        yield f"Enter {FORMATS[field.format][1]}."
    elif isinstance(format_ := member.get("format"), str):
        yield f"A {format_[:30]}."
    if isinstance(given := member.get("examples"), list) and given:
        yield f"As in {_plain(given[0])}."
    if "default" in member:
        yield f"If empty: {_plain(member['default'])}."
    elif not field.required:
        yield "May be empty."


def _name_members(member: Mapping[str, Any], defs: Mapping[str, Any]) -> str:
    """Names the members of an object, or of the objects in a list. Returns '' for other values."""
    is_list = member.get("type") == "array"
    members = (_resolved(member.get("items"), defs) if is_list else member).get("properties")
    if not isinstance(members, dict) or not members:
        return ""
    return f": {'a list of objects' if is_list else 'an object'} with {truncate(', '.join(members), 300)}"


def _encode(field: Field, text: str) -> tuple[str, str]:
    """Returns the input as JSON, and an error message."""
    match field.kind:
        case "text":
            return _json(text.strip() if field.format in FORMATS else text), ""
        case "integer" | "number":
            return _number(field, text.strip())
        case "boolean":
            return text, "" if text in ("true", "false") else "must be true or false"
        case "choice":
            return text, "" if text in field.choices else "must be a listed option"
        case "json":
            fault = find_json_error(text)
            return text, f"is not valid JSON: {fault}" if fault else ""


def _number(field: Field, text: str) -> tuple[str, str]:
    if not (_WHOLE if field.kind == "integer" else _NUMBER).fullmatch(text):
        return "", "must be a whole number" if field.kind == "integer" else "must be a number, as in 12 or 0.5"
    if not math.isfinite(float(text)):
        return "", "is too large"
    # Keeps every digit, which a float would not.
    sign, digits = ("-" if text.startswith("-") else ""), text.lstrip("+-")
    whole, rest = re.match(r"(\d+)(.*)", digits).groups()  # type: ignore[union-attr]  # it has matched above
    return f"{sign}{whole.lstrip('0') or '0'}{rest}", ""


def _format(field: Field, raw: str) -> str | None:
    """Formats a value for its field, or returns None if its type differs."""
    match field.kind:
        case "text":
            text = msgspec.json.decode(raw) if raw.startswith('"') else None
            return text if text is not None and text.isprintable() else None
        case "json":
            return pretty(raw)
        case _:
            return raw


def _resolved(member: Any, defs: Mapping[str, Any]) -> Mapping[str, Any]:
    """A member's schema without references, and without the null that says it may be left out."""
    found: dict[str, Any] = {}
    for _ in range(_MAX_REFERENCES):
        if not isinstance(member, dict):
            return {}
        found = {**member, **found}
        options = member.get("anyOf")
        real = [field for field in options if field != {"type": "null"}] if isinstance(options, list) else []
        if len(real) == 1:
            member = real[0]
        elif isinstance(reference := member.get("$ref"), str):
            member = defs.get(reference.removeprefix("#/$defs/"))
        else:
            break
    return found


def _json(value: Any) -> str:
    return msgspec.json.encode(value).decode()


def _plain(value: Any) -> str:
    return value[:100] if isinstance(value, str) and value else _json(value)[:100]
