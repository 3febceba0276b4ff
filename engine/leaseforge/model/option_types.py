"""The types of job options. Each checks the value that a job holds, and the doors choose their input by it."""

from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass
from datetime import UTC, datetime
from decimal import Decimal
from numbers import Real
from typing import Any, override
from uuid import UUID

from leaseforge.model import limits
from leaseforge.model.errors import BadInput, FieldProblem
from leaseforge.model.job_request import AUTO_DURABILITY, Durability, to_ms
from leaseforge.model.names import is_job_id, key_problems, name_problems, queue_name_problem, shorten_name
from leaseforge.values.payloads import to_plain


class OptionType:
    """The base class. Checks accept exact types only, so that plain values pay for no conversion."""

    def read(self, value: Any) -> Any:
        """Converts a caller's value to the unit of the job. It leaves an invalid one for `check`."""
        return value

    def to_plain(self, value: Any) -> Any:
        """Replaces an Enum member, a subclass of str and the like."""
        return to_plain(value)

    def check(self, name: str, value: Any) -> list[FieldProblem]:
        """Returns the problems of a value that a job holds."""
        raise NotImplementedError


@dataclass(frozen=True)
class Whole(OptionType):
    """A whole number."""

    low: int
    high: int

    @override
    def check(self, name: str, value: Any) -> list[FieldProblem]:
        if type(value) is int and self.low <= value <= self.high:
            return []
        return [FieldProblem(name, f"must be a whole number from {self.low:,} to {self.high:,}")]


@dataclass(frozen=True)
class Number(OptionType):
    """A number that may have a fraction."""

    low: int
    high: int

    @override
    def to_plain(self, value: Any) -> Any:
        if isinstance(value, Real | Decimal) and not isinstance(value, int):
            with suppress(ValueError, OverflowError):
                return float(value)
        return to_plain(value)

    @override
    def check(self, name: str, value: Any) -> list[FieldProblem]:
        if type(value) in (int, float) and self.low <= value <= self.high:
            return []
        return [FieldProblem(name, f"must be a number from {self.low:,} to {self.high:,}")]


@dataclass(frozen=True)
class Duration(OptionType):
    """Callers give seconds or a timedelta. A job holds milliseconds."""

    low_ms: int
    high_ms: int

    @property
    def low(self) -> float:
        """The shortest duration in seconds."""
        return self.low_ms / 1000

    @property
    def high(self) -> float:
        """The longest duration in seconds."""
        return self.high_ms / 1000

    @override
    def read(self, value: Any) -> Any:
        try:
            return to_ms(value)
        except BadInput:
            return value

    @override
    def check(self, name: str, value: Any) -> list[FieldProblem]:
        if type(value) is not int:
            return [FieldProblem(name, f"must be a number of seconds or a timedelta, not {value!r}")]
        if self.low_ms <= value <= self.high_ms:
            return []
        return [FieldProblem(name, f"must be from {self.low:g} to {self.high:,.0f} seconds")]


class Time(OptionType):
    """A time with a time zone."""


class StartTime(Time):
    """A time in the past means now."""

    @override
    def check(self, name: str, value: Any) -> list[FieldProblem]:
        if not isinstance(value, datetime) or value.tzinfo is None:
            return [FieldProblem(name, "must be a time with a time zone")]
        if (value - datetime.now(UTC)).total_seconds() * 1000 > limits.MAX_DELAY_MS:
            return [FieldProblem(name, "must be within 10 years")]
        return []


class Deadline(Time):
    """A time that Redis can store."""

    @override
    def check(self, name: str, value: Any) -> list[FieldProblem]:
        if isinstance(value, datetime) and value.tzinfo is not None and 1971 <= value.year <= 2200:
            return []
        return [FieldProblem(name, "must be a time with a time zone, from 1971 to 2200")]


class Flag(OptionType):
    """True or False."""

    @override
    def check(self, name: str, value: Any) -> list[FieldProblem]:
        return [] if type(value) is bool else [FieldProblem(name, "must be True or False")]


@dataclass(frozen=True)
class Name(OptionType):
    """A text that operators read. With `is_shown` False, only programs compare it."""

    max_bytes: int
    is_shown: bool = True

    @override
    def check(self, name: str, value: Any) -> list[FieldProblem]:
        return (name_problems if self.is_shown else key_problems)(name, value, self.max_bytes)


class Key(Name):
    """A name that programs build from their data. A long or unprintable one is stored in a short form."""

    @override
    def to_plain(self, value: Any) -> Any:
        plain = to_plain(value)
        needs_short_form = type(plain) is str and plain and self.check("key", plain)
        return shorten_name(plain, self.max_bytes) if needs_short_form else plain


@dataclass(frozen=True)
class Formatted(OptionType):
    """A text in a fixed format."""

    is_valid: Callable[[Any], bool]
    format: str

    @override
    def check(self, name: str, value: Any) -> list[FieldProblem]:
        return [] if type(value) is str and self.is_valid(value) else [FieldProblem(name, f"must be {self.format}")]


class JobId(OptionType):
    """A UUID."""

    @override
    def read(self, value: Any) -> Any:
        return str(value) if isinstance(value, UUID) else to_plain(value)

    to_plain = read

    @override
    def check(self, name: str, value: Any) -> list[FieldProblem]:
        if type(value) is str and is_job_id(value):
            return []
        return [FieldProblem(name, "must be a UUID in lower-case hex with hyphens")]


class QueueName(OptionType):
    """The name of a queue."""

    @override
    def check(self, name: str, value: Any) -> list[FieldProblem]:
        problem = queue_name_problem(value if type(value) is str else None)
        return [FieldProblem(name, problem)] if problem else []


class Tags(OptionType):
    """A list of names."""

    @override
    def read(self, value: Any) -> Any:
        return tuple(value) if isinstance(value, Sequence) and not isinstance(value, str) else value

    @override
    def to_plain(self, value: Any) -> Any:
        return tuple(map(to_plain, value)) if isinstance(value, tuple | list) else value

    @override
    def check(self, name: str, value: Any) -> list[FieldProblem]:
        if not isinstance(value, tuple):
            return [FieldProblem(name, "must be a list of strings")]
        problems = [each for tag in value[: limits.MAX_TAGS] for each in name_problems(name, tag, limits.MAX_TAG_BYTES)]
        if len(value) > limits.MAX_TAGS:
            problems.insert(0, FieldProblem(name, f"must have at most {limits.MAX_TAGS} items"))
        return problems


class DurabilityChoice(OptionType):
    """One of `CHOICES`."""

    CHOICES = frozendict({"auto": AUTO_DURABILITY} | {each.value: each for each in Durability})

    @override
    def read(self, value: Any) -> Any:
        name = to_plain(value)
        return self.CHOICES.get(name, value) if isinstance(name, str) else value

    to_plain = read

    @override
    def check(self, name: str, value: Any) -> list[FieldProblem]:
        if value is AUTO_DURABILITY or type(value) is Durability:
            return []
        return [FieldProblem(name, f"must be one of {', '.join(self.CHOICES)}")]
