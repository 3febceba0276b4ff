"""Writes PDFs to a folder: `PDF_FOLDER=/srv/statements leaseforge worker pdfs --queues pdfs`.

    print_statement.enqueue("ada", month="2026-05", lines=["12.50 coffee"])

A job's result has at most 8 MiB and is kept for a day. Store larger files elsewhere, and return their location.
"""

import os
import tempfile
from pathlib import Path
from typing import Annotated

import msgspec

from leaseforge import current_context, task
from leaseforge_worker.demo.pdf import one_page

Line = Annotated[str, msgspec.Meta(max_length=200)]
Month = Annotated[str, msgspec.Meta(pattern=r"^\d{4}-\d{2}$")]
Lines = Annotated[list[Line], msgspec.Meta(max_length=40)]


class Printed(msgspec.Struct):
    """The location of the file: the job's result."""

    file: str
    size: int


@task(queue="pdfs", max_attempts=3, timeout=60)
def print_statement(account: Line, month: Month, lines: Lines) -> Printed:
    """Writes the page to a file named after the job's id, so that a repeated attempt writes the same file.

    The file is renamed when it is complete, so that readers never see a part of it.
    """
    ctx = current_context()
    page = one_page(f"Statement {month}", [f"Account {account}", "", *lines])
    folder = Path(os.environ.get("PDF_FOLDER", "statements"))
    folder.mkdir(parents=True, exist_ok=True)
    final = folder / f"{ctx.job_id}.pdf"
    with tempfile.NamedTemporaryFile(dir=folder, prefix=".", delete=False) as temporary:
        try:
            temporary.write(page)
            temporary.flush()
            os.fsync(temporary.fileno())
            Path(temporary.name).replace(final)
        except BaseException:
            Path(temporary.name).unlink(missing_ok=True)
            raise
    ctx.log(f"{len(page):,} bytes in {final.name}")
    return Printed(str(final), len(page))
