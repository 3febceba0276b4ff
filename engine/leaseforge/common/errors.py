"""The base class of all exceptions, and those for invalid values. `model.errors` has the others."""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any

from leaseforge.common import sentry_frames


class LeaseforgeError(Exception):
    """Base class of all Leaseforge exceptions."""

    def __init__(self, *args: object) -> None:
        super().__init__(*args)
        sentry_frames.register_processor()  # the program may have imported Sentry after its tasks and clients

    def __reduce__(self) -> tuple[Any, ...]:
        """Pickles without `__init__`, because most subclasses take other arguments than their message."""
        return _restore_error, (type(self), self.args), self.__dict__


def _restore_error(cls: type[LeaseforgeError], args: tuple[object, ...]) -> LeaseforgeError:
    return cls.__new__(cls, *args)


@dataclass(frozen=True, slots=True)
class FieldProblem:
    """An invalid field and the rule it breaks."""

    field: str
    """The name of the argument or option."""
    message: str
    """The problem with its value."""


class BadInput(LeaseforgeError):
    """One or more values are invalid. Nothing was changed."""

    def __init__(self, problems: Sequence[FieldProblem]) -> None:
        self.problems = tuple(problems)
        """All invalid values."""
        super().__init__("; ".join(f"{p.field}: {p.message}" for p in self.problems))


class SettingsError(LeaseforgeError):
    """One or more settings are invalid or missing. `problems` lists all of them."""

    def __init__(self, problems: Sequence[FieldProblem]) -> None:
        self.problems = tuple(problems)
        super().__init__("; ".join(f"{p.field}: {p.message}" for p in self.problems))
