"""Writes the warnings about a task's mistakes to the job's log and to the worker's."""

from collections.abc import Hashable
from typing import TYPE_CHECKING

import structlog

from leaseforge.model.limits import MAX_LOG_LINE_BYTES
from leaseforge.model.mistakes import Mistake, is_first
from leaseforge.model.redaction import redact_and_cut
from leaseforge.observability import log_events

if TYPE_CHECKING:
    from leaseforge_worker.jobs.job import ClaimedJob

log = structlog.get_logger()


class MistakeLog:
    """Each job's log gets its warnings. The worker's log gets each one once for each task. Any thread may write."""

    def __init__(self) -> None:
        self._logged: set[Hashable] = set()

    def write(self, job: "ClaimedJob", mistake: Mistake) -> None:
        """Writes a warning about an attempt."""
        advice = redact_and_cut(mistake.advice, MAX_LOG_LINE_BYTES)
        if mistake.is_about_job:
            job.add_log_line(f"warning: {advice}")
        if is_first((job.claim.type if mistake.is_about_job else "", mistake.key), self._logged):
            log.warning(mistake.event or log_events.TASK_WARNING, advice=advice, **mistake.fields, **job.log_fields)


def unpaid_cost(payable_cost: int) -> Mistake:
    """Returns the warning for a job whose debt was cut."""
    advice = (
        f"A debt ends after one hour, in which the rate covers a cost of {payable_cost:,}. This job costs more, "
        "so the rate is exceeded. Split its work into cheaper jobs"
    )
    return Mistake(advice, "unpaid cost")
