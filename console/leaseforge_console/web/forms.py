"""Reads submitted forms."""

from collections.abc import Sequence
from datetime import UTC, datetime
from enum import StrEnum
from typing import Annotated, TypeVar

from litestar.enums import RequestEncodingType
from litestar.params import Body

from leaseforge.common.times import parse_local_time
from leaseforge.model.errors import BadInput, FieldProblem
from leaseforge_console.formatting.filters import TIME_ZONE
from leaseforge_console.web.console import ConsoleRequest

MAX_TEXT = 1_000
MAX_LINES_TEXT = 2_000_000
"""Above the request size limit, so that each form can report its own limit beside the field."""

Form = TypeVar("Form")
FromForm = Annotated[Form, Body(media_type=RequestEncodingType.URL_ENCODED)]
"""A form that Litestar decodes into a dataclass."""


class FormData:
    """The fields of a form. Values are texts; a field that is missing counts as empty."""

    def __init__(self, pairs: Sequence[tuple[str, str]]) -> None:
        self._pairs = pairs

    def text(self, name: str, *, limit: int = MAX_TEXT) -> str:
        """Returns the text as typed. Raises BadInput if it is longer than `limit`."""
        value = next((value for field, value in self._pairs if field == name), "")
        if len(value) > limit:
            raise BadInput([FieldProblem(name, f"must be {limit:,} characters at most")])
        return value

    def has(self, name: str) -> bool:
        """Returns whether the form has this field, even if it is empty."""
        return any(field == name for field, _ in self._pairs)

    def lines(self, name: str) -> str:
        """Returns the text of a textarea, with LF line ends."""
        return self.text(name, limit=MAX_LINES_TEXT).replace("\r\n", "\n")

    def values(self, name: str, *, limit: int) -> tuple[str, ...]:
        """Returns the distinct values of a repeated field. Raises BadInput for more than `limit`."""
        values = tuple(dict.fromkeys(value for field, value in self._pairs if field == name and value))
        if len(values) > limit:
            raise BadInput([FieldProblem(name, f"must be {limit:,} at most")])
        return values

    def starting_with(self, prefix: str) -> dict[str, str]:
        """Returns the fields whose names start with `prefix`, with LF line ends."""
        return {field: value.replace("\r\n", "\n") for field, value in self._pairs if field.startswith(prefix)}

    def epoch(self) -> int | None:
        """Returns the account version that the form was rendered for, if any. Raises BadInput."""
        value = self.text("epoch")
        if value and not (value.isascii() and value.isdigit() and len(value) <= 18):
            raise BadInput([FieldProblem("epoch", "must be a whole number")])
        return int(value) if value else None

    def choices[Choice: StrEnum](self, name: str, choices: type[Choice]) -> tuple[Choice, ...]:
        """Returns the checked options. Raises BadInput for an unknown one."""
        values = dict.fromkeys(value for field, value in self._pairs if field == name and value)
        try:
            return tuple(choices(value) for value in values)
        except ValueError as error:
            raise BadInput([FieldProblem(name, "contains an invalid option")]) from error


async def read_form(request: ConsoleRequest) -> FormData:
    """Reads the text fields of a request and ignores files."""
    form = await request.form()
    return FormData([(name, value) for name, value in form.multi_items() if isinstance(value, str)])


def parse_future_time(text: str, field: str) -> datetime:
    """Reads a time in the user's zone. Raises BadInput unless it is in the future."""
    time = parse_local_time(text, TIME_ZONE.get(), field=field)
    if time <= datetime.now(UTC):
        raise BadInput([FieldProblem(field, "must be in the future")])
    return time


def by_field(error: BadInput) -> dict[str, str]:
    """Maps each invalid field to its error message."""
    return {problem.field: f"{problem.message[:1].upper()}{problem.message[1:]}." for problem in error.problems}
