"""The file in which all processes of the trial note what happens. It does not depend on Redis."""

import os
import time
from pathlib import Path
from typing import NamedTuple


class JobName(NamedTuple):
    """Identifies a job. `number` is the time of its enqueue, or a schedule's due time, in nanoseconds."""

    kind: str
    queue: str
    key: str
    number: int


class Note(NamedTuple):
    """One event of a job, such as `enqueued`, `start`, `effect`, `end`, `step NAME`, `stored NAME` or `result ID`."""

    at: float
    pid: int
    what: str
    job: JobName


def write_note(what: str, job: JobName) -> None:
    """Appends one line to the file that LEDGER names."""
    at = job.number / 1e9 if what == "enqueued" else time.time()  # a worker can start the job before this note
    with Path(os.environ["LEDGER"]).open("a") as file:
        file.write("\t".join(map(str, (at, os.getpid(), what, *job))) + "\n")


def read_notes(file: Path) -> list[Note]:
    """Returns all notes, ordered by time."""
    with file.open() as lines:
        return sorted(
            Note(float(at), int(pid), what, JobName(kind, queue, key, int(number)))
            for at, pid, what, kind, queue, key, number in (line.split("\t") for line in lines)
        )
