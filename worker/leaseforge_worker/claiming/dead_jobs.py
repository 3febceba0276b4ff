"""Reports the exception of each dead job to Python's logging and to Sentry."""

import logging
import threading
import time
import traceback
from collections.abc import Callable, Mapping
from contextlib import suppress
from contextvars import Context
from functools import partial
from queue import SimpleQueue

import structlog

from leaseforge.common.redaction import redact_and_cut
from leaseforge.core.transitions.settle.settlements import Settlement
from leaseforge.model.carried import read_context, set_values
from leaseforge.model.claim import Claim
from leaseforge.model.limits import MAX_MESSAGE_BYTES, MAX_TRACEBACK_BYTES
from leaseforge.observability import log_events, sentry
from leaseforge.observability.logging import DEAD_JOBS_LOGGER, has_program_handler
from leaseforge_worker.jobs.error_copies import ErrorCopy, copy_error, rebuild_error
from leaseforge_worker.jobs.variables import AttemptVariables

log = structlog.get_logger()

MAX_WAITING = 1000
"""Further reports are dropped, because each one keeps the variables of its task in memory."""
CLOSE_S = 2.0
"""The shortest time for the last reports when the worker stops, and again for Sentry to send them."""
_TOO_MANY = f"{MAX_WAITING:,} reports wait for a slow log handler or error tracker"
_TOO_SLOW = "a log handler or error tracker did not finish within the drain time"
_NOT_SENT = "Sentry did not send its events within the drain time"

_Raised = BaseException | list[ErrorCopy] | None
_Report = Callable[[], None]


class DeadJobReporter:
    """Reports in a thread, because a log handler may wait for a mail server.

    A report runs in the context variables of its attempt, so it has that job's Sentry scope and logging context.
    """

    def __init__(self) -> None:
        self._variables = AttemptVariables()
        self._reports: SimpleQueue[_Report | None] = SimpleQueue()
        self._lock = threading.Lock()
        self._thread: threading.Thread | None = None
        self._submitted = self._finished = self._refused = 0

    def report(
        self,
        fields: Mapping[str, str],
        settlement: Settlement,
        raised: _Raised = None,
        variables: Context | None = None,
        claim: Claim | None = None,
    ) -> None:
        """Queues a report if Sentry or a log handler of the program would get it. For `claim`, see `submit`."""
        # The second logger has the event `job_dead` if the program passes structlog's lines to Python's logging.
        sentry.ignore_loggers(DEAD_JOBS_LOGGER, "leaseforge_worker.claiming.recorder")
        if sentry.is_active() or _is_logged():
            self.submit(partial(_send, fields, settlement, raised), variables, claim)

    def submit(self, report: _Report, variables: Context | None = None, claim: Claim | None = None) -> None:
        """Queues a function that reports a dead job. With `claim`, it gets the carried values of that job."""
        if self._reports.qsize() >= MAX_WAITING:
            self._refused += 1
            if self._refused % MAX_WAITING == 1:
                log.warning(log_events.REPORTS_DROPPED, reports=self._refused, reason=_TOO_MANY)
            return
        variables = self._variables.create(claim) if variables is None else variables.copy()
        self._reports.put(partial(variables.run, _call_with_values, report, claim))
        with self._lock, suppress(RuntimeError):  # if the system refuses a thread, the next report tries again
            self._submitted += 1
            if self._thread is None:
                thread = threading.Thread(target=self._run, name="dead-jobs", daemon=True)
                thread.start()
                self._thread = thread

    def close(self, deadline: float = 0.0) -> None:
        """Waits for the last reports until this monotonic time, and logs what is left. Not for the event loop."""
        if self._thread is None:
            if sentry.has_integration():
                sentry.flush(CLOSE_S)  # only spans
            return
        self._reports.put(None)
        self._thread.join(max(CLOSE_S, deadline - time.monotonic()))
        if self._refused > 1:
            log.warning(log_events.REPORTS_DROPPED, reports=self._refused, reason=_TOO_MANY)
        if unfinished := self._submitted - self._finished:
            log.warning(log_events.REPORTS_DROPPED, reports=unfinished, reason=_TOO_SLOW)
        # The process may end without running `atexit`.
        if not sentry.flush(max(CLOSE_S, deadline - time.monotonic())):
            log.warning(log_events.REPORTS_DROPPED, reason=_NOT_SENT)

    def _run(self) -> None:
        while (report := self._reports.get()) is not None:
            try:
                report()
            except Exception:  # a log handler or filter of the program failed
                traceback.print_exc(limit=-3)
            self._finished += 1
            del report  # frees the task's variables while waiting


def _call_with_values(report: _Report, claim: Claim | None) -> None:
    if claim is not None:
        set_values(read_context(claim.context))
    report()


def _is_logged() -> bool:
    # Not a module variable: `dictConfig` disables the loggers that exist when it is called.
    logger = logging.getLogger(DEAD_JOBS_LOGGER)
    return logger.isEnabledFor(logging.ERROR) and has_program_handler(logger)


def _send(fields: Mapping[str, str], settlement: Settlement, raised: _Raised) -> None:
    summary = ErrorCopy("builtins", settlement.error_kind, redact_and_cut(settlement.error_message, MAX_MESSAGE_BYTES))
    error = raised if isinstance(raised, BaseException) else rebuild_error(raised or [summary])
    if settlement.timed_out:  # the task raised only because the worker stopped it
        error = TimeoutError(summary.message).with_traceback(error.__traceback__)
    sentry.capture(error, sentry.job_tags(fields["job_id"], fields["type"], fields["queue"]))
    if _is_logged():
        logger = logging.getLogger(DEAD_JOBS_LOGGER)
        message, arguments = (
            "Job %s of type %s in queue %s is dead",
            (fields["job_id"], fields["type"], fields["queue"]),
        )
        masked = rebuild_error(copy_error(error) or [summary], error)
        exc_info = (type(masked), masked, masked.__traceback__)
        record = logger.makeRecord(logger.name, logging.ERROR, __file__, 0, message, arguments, exc_info, extra=fields)
        # Formatters print this text instead of the copy, which lacks notes and the other errors of a group.
        text = settlement.traceback.rstrip() or f"{summary.kind}: {summary.message}"
        record.exc_text = redact_and_cut(text, MAX_TRACEBACK_BYTES, keep_end=True)
        logger.handle(record)
