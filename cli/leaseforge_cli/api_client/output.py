"""Output of the commands: tables, JSON, and confirmation prompts. Also options that several commands share."""

import io
import re
import shutil
import sys
from collections.abc import Callable, Mapping, Sequence
from contextlib import AbstractContextManager
from datetime import UTC, datetime
from typing import Any

import click
import msgspec

from leaseforge.common.times import parse_local_time
from leaseforge.model.errors import BadInput
from leaseforge_cli.api_client.client import printable
from leaseforge_cli.exit_codes import CommandFailed, ExitCode

Columns = Mapping[str, Callable[[Mapping[str, Any]], object]]
_UNITS = ((86_400.0, "d"), (3600.0, "h"), (60.0, "m"))
MIN_LAST_COLUMN = 20

json_option = click.option("--json", "as_json", is_flag=True, help="print the response of the server as JSON")
erase_option = click.option("--erase", is_flag=True, help="delete for good, without undo")
ids_argument = click.argument("ids", nargs=-1, required=True, metavar="ID...")
yes_option = click.option("--yes", is_flag=True, help="skip the confirmation")
reason_option = click.option("--reason", metavar="TEXT", help="reason for the audit log")


def limit_option[F: Callable[..., Any]](noun: str) -> Callable[[F], F]:
    """Creates the option --limit."""
    return click.option(
        "--limit",
        type=click.IntRange(1, 10_000),
        default=50,
        show_default=True,
        metavar="N",
        help=f"show at most N {noun}",
    )


def search_options[F: Callable[..., Any]](command: F) -> F:
    """Adds the filters that all lists of jobs have."""
    for option in (
        click.option("--error", metavar="TEXT", help="text in the last error"),
        click.option("--created-by", metavar="USER", help="account that enqueued the job"),
        click.option("--tag", help="tag"),
        click.option("--type", help="job type"),
        click.option("--group", metavar="KEY", help="group of failures (see: leaseforge dlq groups)"),
    ):
        command = option(command)
    return command


# Control characters that JSON does not escape, but some terminals interpret.
_CONTROL = re.compile("[\x7f-\x9f\u061c\u200e\u200f\u2028-\u202e\u2066-\u2069]")


def print_json(value: Any) -> None:
    """Prints indented JSON with control characters escaped."""
    click.echo(escape_controls(msgspec.json.format(msgspec.json.encode(value), indent=2).decode()))


def escape_controls(json: str) -> str:
    """Returns the same JSON value in a form that cannot control the terminal."""
    return _CONTROL.sub(lambda match: f"\\u{ord(match[0]):04x}", json)


def print_table(items: Sequence[Mapping[str, Any]], columns: Columns) -> None:
    """Prints a header and one line for each item. On a terminal, cuts the last column to the width."""
    rows = [list(columns), *([cell(read(item)) for read in columns.values()] for item in items)]
    widths = [max(len(row[index]) for row in rows) for index in range(len(columns))]
    other_columns = sum(widths[:-1]) + 2 * (len(widths) - 1)
    last_width = (
        max(MIN_LAST_COLUMN, shutil.get_terminal_size().columns - other_columns) if sys.stdout.isatty() else None
    )
    for row in rows:
        *first, last = row
        if last_width is not None and len(last) > last_width:
            last = last[: last_width - 1] + "\N{HORIZONTAL ELLIPSIS}"
        padded = [text.ljust(width) for text, width in zip(first, widths, strict=False)]
        click.echo("  ".join([*padded, last]).rstrip())


def print_page(page: Mapping[str, Any], columns: Columns, *, as_json: bool, noun: str) -> None:
    """Prints a list. If there are more items, says so on stderr."""
    if as_json:
        print_json(page)
        return
    items = page["items"]
    print_table(items, columns)
    total, searched = page.get("total"), page.get("searched")
    unreadable = page.get("unreadable", ())
    for entry in unreadable:
        click.echo(f"warning: the server {cell(entry['error'])}", err=True)
    if total is not None and total > len(items) + len(unreadable):
        click.echo(f"{len(items):,} of {total:,} {noun} shown; use --limit for more", err=True)
    elif total is None and page.get("next"):
        extent = f"in the first {searched:,}" if searched else "so far"
        click.echo(f"{len(items):,} {noun} found {extent}; use --limit for more", err=True)


def print_fields(fields: Mapping[str, object]) -> None:
    """Prints names and values, without empty values. Indents further lines of a text."""
    shown = {name: value for name, value in fields.items() if value not in (None, "", [], {})}
    width = max(map(len, shown), default=0)
    for name, value in shown.items():
        lines = value.splitlines() if isinstance(value, str) else [value]
        text = ("\n" + " " * (width + 2)).join(map(cell, lines))
        click.echo(f"{name.ljust(width)}  {text}")


def cell(value: object) -> str:
    """Formats a value as one line of text."""
    if value is None:
        return "-"
    if isinstance(value, bool):
        return "yes" if value else "no"
    if isinstance(value, dict | list | msgspec.Raw):
        return printable(msgspec.json.encode(value).decode())
    return printable(re.sub(r"[\r\n\t]+", " ", str(value)))


def ago(instant: str | None) -> str:
    """Formats the time since an instant: 12s, 5m, 3h, 2d. A future instant gets a plus sign."""
    if instant is None:
        return "-"
    seconds = (datetime.now(UTC) - datetime.fromisoformat(instant)).total_seconds()
    return ("" if seconds >= 0 else "+") + duration(abs(seconds))


def duration(seconds: float | None) -> str:
    """Formats a duration in its largest unit: 12s, 5m, 3h, 2d."""
    if seconds is None:
        return "-"
    for size, unit in _UNITS:
        if seconds >= size:
            return f"{int(seconds // size)}{unit}"
    return f"{int(seconds)}s"


def is_interactive() -> bool:
    """Returns whether the input is a terminal."""
    return sys.stdin.isatty()


def confirm(question: str, *, yes: bool) -> None:
    """Asks for a confirmation. Raises CommandFailed if the user declines or there is no terminal."""
    if yes:
        return
    if not is_interactive():
        raise CommandFailed(f"{question} Use --yes to confirm without a terminal", ExitCode.USAGE)
    if not click.confirm(question, err=True):
        raise CommandFailed("cancelled, nothing was changed")


def for_each(ids: Sequence[str], action: Callable[[str], object], *, done: str) -> int:
    """Runs the action for each id and prints one line for each. Returns the exit code of the first failure."""
    code: int = ExitCode.OK
    for id_ in ids:
        try:
            action(id_)
        except CommandFailed as error:
            if error.code in (ExitCode.API_UNAVAILABLE, ExitCode.NOT_LOGGED_IN):
                raise
            click.echo(f"{printable(id_)}: {error}", err=True)
            code = code or error.code
        else:
            click.echo(f"{printable(id_)} {done}")
    return code


def progress_bar(total: int) -> AbstractContextManager[Any]:
    """Returns a progress bar on standard error, which is shown only on a terminal."""
    return click.progressbar(length=total, show_pos=True, file=sys.stderr if sys.stderr.isatty() else io.StringIO())


class SettingType(click.ParamType):  # type: ignore[type-arg]  # not generic in older versions
    """An option that is parsed like a setting, with the same error messages."""

    name = "text"

    def __init__(self, parse: Callable[[str], Any]) -> None:
        self._parse = parse

    def convert(self, value: Any, param: click.Parameter | None, ctx: click.Context | None) -> Any:
        """Parses the text. Fails with a usage error."""
        try:
            return self._parse(value) if isinstance(value, str) else value
        except ValueError as error:
            self.fail(str(error), param, ctx)


def parse_time(text: str) -> str:
    """Converts a time, by default local, to RFC 3339."""
    try:
        return parse_local_time(text, None).isoformat()
    except BadInput as error:
        raise ValueError(error.problems[0].message) from None


def describe_pause(paused: Mapping[str, Any]) -> dict[str, str]:
    """The fields that say who paused a queue or a schedule, when and why."""
    names = ("paused_by", "paused_at", "pause_reason")
    return {name.replace("_", " "): paused[name] for name in names if paused.get(name)}
