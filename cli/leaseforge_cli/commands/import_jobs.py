"""`leaseforge jobs import`: enqueues the jobs of a JSON Lines export again."""

import tempfile
from collections import Counter
from collections.abc import Iterable, Iterator
from typing import IO

import click
import msgspec

from leaseforge.model import limits
from leaseforge.model.errors import BadInput, FieldProblem
from leaseforge.model.jobs import ResultCode
from leaseforge.model.json_depth import MAX_JSON_DEPTH
from leaseforge.model.typed_text import trim
from leaseforge_cli.api_client.client import ApiClient, api_client, printable
from leaseforge_cli.api_client.files import open_input, read_lines
from leaseforge_cli.api_client.output import count_of, progress_bar
from leaseforge_cli.exit_codes import CommandFailed, ExitCode
from leaseforge_control.jobs.exported_job import ExportedJob, import_job

MAX_LINE_LENGTH = 4 * 1024 * 1024
MAX_PROBLEMS = 20
_REQUEST_BYTES = 4 * 1024 * 1024


@click.command("import")
@click.argument("file", metavar="FILE | -")
@click.option("--skip-masked", is_flag=True, help="leave out jobs whose payload has masked secrets")
def import_jobs(file: str, skip_masked: bool) -> int:
    """Enqueue the jobs of an export again. Export them in the console as "JSON Lines with payloads".

    If a line is invalid, nothing is imported. Jobs get new ids that derive from the old ones, so you can repeat an
    interrupted import.
    """
    # Standard input can be read only once, and an export can be larger than the memory.
    with api_client() as client, open_input(file) as source, tempfile.TemporaryFile() as checked:
        total = _check_lines(read_lines(source, max_length=MAX_LINE_LENGTH), checked, skip_masked=skip_masked)
        if not total:
            raise CommandFailed("the file has no jobs to import", ExitCode.USAGE)
        checked.seek(0)
        outcomes = _send_jobs(client, checked, total)
    repeated = f"; {outcomes[ResultCode.DUPLICATE]:,} imported before" if outcomes[ResultCode.DUPLICATE] else ""
    click.echo(f"imported {outcomes[ResultCode.CREATED]:,} of {count_of(total, 'job')}{repeated}")
    return ExitCode.CONFLICT if outcomes[ResultCode.REFUSED] else ExitCode.OK


def _check_lines(lines: Iterable[str], checked: IO[bytes], *, skip_masked: bool) -> int:
    """Writes each job to `checked`, after its line number. Returns their count. Raises CommandFailed."""
    total = invalid = 0
    advice = ""
    for number, line in enumerate(map(trim, lines), 1):
        job = None
        try:
            if not line or (job := _read_job(number, line)) is None:
                continue
            if job.payload_masked and skip_masked:
                _report(number, "skipped: the payload is masked")
                continue
            import_job(job, created_by=None)
        except BadInput as error:
            invalid += 1
            if invalid <= MAX_PROBLEMS:
                _report(number, str(error))
            if job and job.payload_masked:
                advice = "; --skip-masked leaves out masked payloads"
        else:
            checked.write(b"%d %b\n" % (number, msgspec.json.encode(job)))
            total += 1
    if invalid:
        raise CommandFailed(f"nothing was imported: {count_of(invalid, 'invalid line')}{advice}", ExitCode.USAGE)
    return total


def _read_job(number: int, line: str) -> ExportedJob | None:
    """Returns None for the last line of an incomplete export. Raises BadInput."""
    if number == 1 and not line.startswith("{"):
        advice = 'export "JSON Lines with payloads"'
        raise CommandFailed(f"the file must have one JSON object on each line: {advice}", ExitCode.USAGE)
    try:
        fields = msgspec.json.decode(line, type=dict[str, msgspec.Raw])
        if fields.keys() == {"cut"}:
            _report(number, "warning: the export is incomplete and ends here")
            return None
        used = {name: value for name, value in fields.items() if name in ExportedJob.__struct_fields__}
        # Tools that edit such files may write 3 as 3.0 or "3".
        return msgspec.json.decode(msgspec.json.encode(used), type=ExportedJob, strict=False)
    except RecursionError:
        raise BadInput([FieldProblem("JSON", f"is nested deeper than {MAX_JSON_DEPTH} levels")]) from None
    except msgspec.DecodeError as error:
        raise BadInput([FieldProblem("not an exported job", str(error))]) from error


def _send_jobs(client: ApiClient, checked: IO[bytes], total: int) -> Counter[str]:
    outcomes: Counter[str] = Counter()
    with progress_bar(total) as bar:
        for jobs in _group_jobs(checked):
            try:
                results = client.post("jobs/import", {"jobs": list(jobs.values())})["results"]
            except CommandFailed as error:
                done = f"stopped after {outcomes.total():,} of {count_of(total, 'job')}, run the command again"
                raise CommandFailed(f"{error}; {done}", error.code) from error
            for number, result in zip(jobs, results, strict=True):
                outcomes[result["outcome"]] += 1
                if result["detail"]:
                    _report(number, f"not imported: {result['detail']}")
            bar.update(len(jobs))
    return outcomes


def _group_jobs(checked: IO[bytes]) -> Iterator[dict[int, msgspec.Raw]]:
    """Yields the jobs of one request at a time, by their line numbers."""
    jobs: dict[int, msgspec.Raw] = {}
    size = 0
    for line in checked:
        number, _, job = line.partition(b" ")
        jobs[int(number)] = msgspec.Raw(job)
        size += len(job)
        if len(jobs) == limits.MAX_BULK or size >= _REQUEST_BYTES:
            yield jobs
            jobs, size = {}, 0
    if jobs:
        yield jobs


def _report(number: int, message: str) -> None:
    click.echo(printable(f"line {number}: {message}"), err=True)
