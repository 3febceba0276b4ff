"""Command-line flags for the options of a job. Each passes its value under its name in a request."""

from collections.abc import Callable, Iterable
from contextlib import suppress
from functools import partial
from typing import Any

import click

from leaseforge.common.config import seconds
from leaseforge.model.option_types import DurabilityChoice, Duration, Flag, Number, OptionType, Tags, Time, Whole
from leaseforge.model.options import OPTIONS
from leaseforge_cli.api_client.output import SettingType, parse_time

_SHORT_FLAGS = {"at": "at", "tags": "tag"}


def job_flags[F: Callable[..., Any]](names: Iterable[str]) -> Callable[[F], F]:
    """Returns a decorator that adds the flags for these options."""

    def decorate(command: F) -> F:
        for name in reversed(list(names)):
            option = OPTIONS[name]
            flag = _SHORT_FLAGS.get(name) or option.api.removesuffix("_seconds").replace("_", "-")
            flags = f"--{flag}/--no-{flag}" if isinstance(option.type, Flag) else f"--{flag}"
            text = option.help[0].lower() + option.help[1:].removesuffix(".")
            command = click.option(flags, option.api, help=text, **describe_input(option.type))(command)
        return command

    return decorate


def describe_input(option_type: OptionType) -> dict[str, Any]:
    """Returns the arguments of `click.option` for a value of this type."""
    match option_type:
        case Duration():
            return {"type": SettingType(seconds(option_type.low, option_type.high)), "metavar": "DURATION"}
        case Time():
            return {"type": SettingType(parse_time), "metavar": "TIME"}
        case Number():
            return {"type": SettingType(partial(_parse_number, option_type)), "metavar": "NUMBER"}
        case Whole():
            return {"type": int}
        case Flag():
            return {"default": None}
        case Tags():
            return {"multiple": True}
        case DurabilityChoice():
            return {"type": click.Choice(list(option_type.CHOICES), case_sensitive=False)}
    return {}


def _parse_number(option_type: Number, text: str) -> float:
    """The server cannot refuse `nan`, because JSON turns it into null."""
    number: Any = text
    with suppress(ValueError):
        number = float(text)
    for problem in option_type.check("", number):
        raise ValueError(problem.message)
    return float(number)
