"""`leaseforge jobs import`: enqueues the jobs of a JSON Lines export again."""

import tempfile
from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from datetime import UTC
from functools import partial
from typing import IO

import click
import msgspec

from leaseforge.common.text import plural
from leaseforge.model import limits
from leaseforge.model.errors import BadInput
from leaseforge.model.states import ResultCode
from leaseforge_cli.api_client.client import ApiClient, api_client, printable
from leaseforge_cli.api_client.files import open_input, read_lines
from leaseforge_cli.api_client.output import progress_bar
from leaseforge_cli.commands.import_file import MAX_LINE_LENGTH, is_future, read_job, read_objects
from leaseforge_cli.exit_codes import CommandFailed, ExitCode
from leaseforge_control.jobs.exported_job import DELETED_BEFORE, NO_LONGER_STORED, ExportedJob, import_job

MAX_PROBLEMS = 20
"""Invalid lines that are named, and lines that are named for each warning."""
_MAX_KINDS_OF_WARNINGS = 100
_IDS_IN_COMMAND = 100
_REQUEST_BYTES = 4 * 1024 * 1024
_GONE = "gone"
_SKIPPED = {ResultCode.DUPLICATE: "imported before", _GONE: "skipped and no longer stored"}
_ADVICE: dict[int, str] = {
    ExitCode.NOT_PERMITTED: "use a token that may enqueue these jobs, or remove their lines",
    ExitCode.NOT_LOGGED_IN: "then run the command again",
    ExitCode.API_UNAVAILABLE: "run the command again",
}


@click.command("import")
@click.argument("file", metavar="FILE | -")
@click.option("--skip-masked", is_flag=True, help="leave out jobs with masked secrets")
@click.option("--repeat-steps", is_flag=True, help="also import jobs with steps, and run their finished steps again")
def import_jobs(file: str, skip_masked: bool, repeat_steps: bool) -> int:
    """Enqueue the jobs of an export again. Export them in the console as "JSON Lines with payloads".

    If a line is invalid, nothing is imported. Jobs get new ids that derive from the old ones, so you can repeat an
    interrupted import.
    """
    # Standard input can be read only once, and an export can be larger than the memory.
    with api_client() as client, open_input(file) as source, tempfile.TemporaryFile() as checked:
        lines = read_lines(source, max_length=MAX_LINE_LENGTH)
        total = _check_lines(lines, checked, skip_masked=skip_masked, repeat_steps=repeat_steps)
        if not total:
            raise CommandFailed("the file has no jobs to import", ExitCode.USAGE)
        checked.seek(0)
        outcomes = _send_jobs(client, checked, total)
    skipped = "".join(f"; {outcomes[kind]:,} {text}" for kind, text in _SKIPPED.items() if outcomes[kind])
    click.echo(f"imported {outcomes[ResultCode.CREATED]:,} of {plural(total, 'job')}{skipped}")
    return ExitCode.CONFLICT if outcomes[ResultCode.REFUSED] else ExitCode.OK


def _check_lines(lines: Iterable[str], checked: IO[bytes], *, skip_masked: bool, repeat_steps: bool) -> int:
    """Writes each job to `checked`, after its line number and `order`. Returns their count. Raises CommandFailed."""
    total = invalid = 0
    advice = ""
    warnings: Counter[str] = Counter()
    for number, text in read_objects(lines):
        job = None
        try:
            if (job := read_job(text, partial(_warn, warnings, number))) is None:
                continue
            if skip_masked and job.is_masked:
                _report(number, f"skipped: {'the payload' if job.has_masked_payload else 'a tag'} is masked")
                continue
            if repeat_steps:
                job = msgspec.structs.replace(job, has_steps=False)
            import_job(job, created_by=None)
        except BadInput as error:
            invalid += 1
            if invalid <= MAX_PROBLEMS:
                _report(number, str(error))
            if job and job.is_masked:
                advice = '; export with "Include secrets, for import", or leave out masked jobs with --skip-masked'
        else:
            order = (job.order or limits.MAX_ORDER) if job.ordered else 0
            checked.write(b"%d %d %b\n" % (number, order, msgspec.json.encode(job)))
            total += 1
    for message, count in warnings.items():
        if count > MAX_PROBLEMS:
            click.echo(printable(f"{plural(count - MAX_PROBLEMS, 'more line')}: warning: {message}"), err=True)
    if invalid:
        raise CommandFailed(f"nothing was imported: {plural(invalid, 'invalid line')}{advice}", ExitCode.USAGE)
    return total


def _send_jobs(client: ApiClient, checked: IO[bytes], total: int) -> Counter[str]:
    """Returns the number of jobs with each outcome. Raises CommandFailed."""
    outcomes: Counter[str] = Counter()
    due_times, deleted = [], []
    with progress_bar(total) as bar:
        for jobs in _group_jobs(checked):
            try:
                results = client.post("jobs/import", {"jobs": list(jobs.values())})["results"]
            except CommandFailed as error:
                done = f"stopped at line {min(jobs)}, after {outcomes.total():,} of {plural(total, 'job')}"
                advice = f": {_ADVICE[error.code]}" if error.code in _ADVICE else ""
                raise CommandFailed(f"{error}; {done}{advice}", error.code) from error
            for (number, job), result in zip(jobs.items(), results, strict=True):
                outcomes[_GONE if result["detail"] == NO_LONGER_STORED else result["outcome"]] += 1
                if result["detail"]:
                    _report(number, f"not imported: {result['detail']}")
                if result["detail"] == DELETED_BEFORE:
                    deleted.append(result["id"])
                if result["outcome"] == ResultCode.CREATED and job.due_at and is_future(job.due_at):
                    due_times.append(job.due_at)
            bar.update(len(jobs))
    if deleted:
        _print_restore_commands(list(dict.fromkeys(deleted)))
    if due_times:
        last = max(due_times).astimezone(UTC)
        click.echo(f"{plural(len(due_times), 'job')} scheduled, the last for {last:%Y-%m-%d %H:%M} UTC", err=True)
    return outcomes


def _print_restore_commands(ids: Sequence[str]) -> None:
    click.echo(f"To restore {plural(len(ids), 'deleted job')}, run:", err=True)
    for start in range(0, len(ids), _IDS_IN_COMMAND):
        click.echo(printable(f"  leaseforge jobs restore {' '.join(ids[start : start + _IDS_IN_COMMAND])}"), err=True)
    click.echo("A job that was dead is then dead again. To run it, use `leaseforge jobs retry` with its id.", err=True)


def _group_jobs(checked: IO[bytes]) -> Iterator[dict[int, ExportedJob]]:
    """Yields the jobs of one request at a time, by their line numbers."""
    jobs: dict[int, ExportedJob] = {}
    size = 0
    for line in _sort_ordered(checked):
        number, _, job = line.split(b" ", 2)
        jobs[int(number)] = msgspec.json.decode(job, type=ExportedJob)
        size += len(job)
        if len(jobs) == limits.MAX_BULK or size >= _REQUEST_BYTES:
            yield jobs
            jobs, size = {}, 0
    if jobs:
        yield jobs


def _sort_ordered(checked: IO[bytes]) -> Iterator[bytes]:
    """Yields ordered jobs last and in their order, because workers may start them while the import runs."""
    places = []
    for line in checked:
        if order := int(line.split(b" ", 2)[1]):
            places.append((order, checked.tell() - len(line)))
        else:
            yield line
    for _, offset in sorted(places):
        checked.seek(offset)
        yield checked.readline()


def _warn(counts: Counter[str], number: int, message: str) -> None:
    """Prints a warning for the first lines that have it, and counts the others."""
    if message in counts or len(counts) < _MAX_KINDS_OF_WARNINGS:
        counts[message] += 1
    if counts[message] <= MAX_PROBLEMS:
        _report(number, f"warning: {message}")


def _report(number: int, message: str) -> None:
    click.echo(printable(f"line {number}: {message}"), err=True)
