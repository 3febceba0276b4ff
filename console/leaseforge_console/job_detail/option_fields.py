"""The fields of the form for a new job that set its options."""

import re
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

from leaseforge.common.times import parse_duration
from leaseforge.model.errors import BadInput, FieldProblem
from leaseforge.model.option_types import DurabilityChoice, Duration, Flag, Number, OptionType, Tags, Time, Whole
from leaseforge.model.options import REQUEST_OPTIONS
from leaseforge_console.formatting.filters import TIME_ZONE
from leaseforge_console.web.forms import parse_future_time

FIELD_NAMES = frozendict({name: name for name in REQUEST_OPTIONS} | {"key": "job_key", "unique": "unique_key"})
"""The field of each option. The field `key` identifies the form."""
_MAIN_OPTIONS = ("queue", "key", "unique", "cost", "delay", "at")
"""The template places these. All others are under More options."""
_LABELS = {"expires": "Expires after"}
_INTEGER = re.compile(r"-?\d{1,12}")
_FLAGS = {"yes": True, "no": False}


@dataclass(frozen=True, slots=True)
class OptionField:
    """One field under More options. With `choices`, it is a list of values and their texts."""

    name: str
    label: str
    hint: str
    choices: tuple[tuple[str, str], ...] | None = None
    input_type: str = "text"
    placeholder: str | None = None


def list_more_fields() -> list[OptionField]:
    """Returns the fields under More options."""
    return [_describe_field(name) for name in REQUEST_OPTIONS if name not in _MAIN_OPTIONS]


def _describe_field(name: str) -> OptionField:
    option, label = REQUEST_OPTIONS[name], _LABELS.get(name) or name.replace("_", " ").capitalize()
    match option.type:
        case Flag():
            return OptionField(name, label, option.help, (("", "Default"), ("yes", "Yes"), ("no", "No")))
        case DurabilityChoice():
            choices = tuple(("" if each == "auto" else each, each.capitalize()) for each in option.type.CHOICES)
            return OptionField(name, label, option.help, choices)
        case Time():
            return OptionField(name, label, f"{option.help} Time zone: {TIME_ZONE.get()}", input_type="datetime-local")
        case Tags():
            return OptionField(name, label, f"{option.help} Separate them with commas.")
        case Duration():
            return OptionField(name, label, f"{option.help} Such as 90 s or 15 min.", placeholder="Default")
    return OptionField(name, label, option.help, placeholder="Default")


def read_fields(texts: Mapping[str, str]) -> tuple[dict[str, Any], list[FieldProblem]]:
    """Returns the options that are filled in, under their names in a request, and the fields that cannot be read."""
    values = {}
    problems: list[FieldProblem] = []
    for name, option in REQUEST_OPTIONS.items():
        if text := texts.get(FIELD_NAMES[name], "").strip():
            try:
                values[option.api] = _parse(option.type, text, FIELD_NAMES[name])
            except BadInput as error:
                problems += error.problems
    return values, problems


def _parse(option_type: OptionType, text: str, field: str) -> object:
    match option_type:
        case Duration():
            return parse_duration(text, field=field)
        case Time():
            return parse_future_time(text, field)
        case Whole() | Number():
            if not _INTEGER.fullmatch(text):
                raise BadInput([FieldProblem(field, "must be a whole number")])
            return int(text)
        case Flag():
            return _FLAGS.get(text, text)
        case Tags():
            return list(dict.fromkeys(tag.strip() for tag in text.split(",") if tag.strip()))
    return text
