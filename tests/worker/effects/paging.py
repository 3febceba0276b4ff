"""A long job that kills its worker just before the end of some pages. Worker processes import it."""

import os
import signal
from pathlib import Path

from leaseforge import Continue, current_context, task

PAGES = 12
DEADLY_PAGES = (2, 5, 6, 9)


@task(queue="east", max_attempts=1)
def crawl(folder: str, page: int = 1) -> int:
    current_context().enqueue("receipt", page, queue="receipts" if page % 2 else "east", delay=3600)
    if page in DEADLY_PAGES and not (mark := Path(folder, f"died at {page}")).exists():
        mark.touch()
        os.kill(os.getpid(), signal.SIGKILL)
    if page < PAGES:
        return Continue(payload={"folder": folder, "page": page + 1})
    return page
