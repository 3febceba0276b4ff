"""Prints one line for each attempt, in the log format `dev`."""

import logging
import sys
import textwrap
from pathlib import Path

from leaseforge.core.transitions.settle.settlements import Outcome, Settlement
from leaseforge.model.states import JobState
from leaseforge.observability import dev_format
from leaseforge.observability.logging import level_of, write_line
from leaseforge.tasks.registry import Registry
from leaseforge_worker.settings import WorkerSettings

_DEMO_PACKAGES = ("leaseforge_worker.", "leaseforge_cli.")
_OUTCOMES = {
    JobState.COMPLETED: ("completed", "green", logging.INFO),
    JobState.SCHEDULED: ("waits", "cyan", logging.INFO),
    JobState.READY: ("released", "cyan", logging.INFO),
    JobState.CANCELLED: ("cancelled", "yellow", logging.INFO),
    JobState.RETRYING: ("retrying", "yellow", logging.WARNING),
    JobState.DEAD: ("dead", "red", logging.ERROR),
}
"""The word, the color and the log level for the job's new state."""
_OUTCOME_WIDTH = max(len(word) for word, _, _ in _OUTCOMES.values())
_MAX_TASK_WIDTH = 20
"""Longer names are not aligned, so that they take no room from the errors of other tasks."""
_MAX_ERROR_ROWS = 3


class JobLines:
    """Prints time, task, outcome and duration, and for a failure the error and the user's line. Skips demo jobs."""

    def __init__(self, settings: WorkerSettings, tasks: Registry) -> None:
        dev_format.demo_types.update(task.name for task in tasks if task.__module__.startswith(_DEMO_PACKAGES))
        own_names = set(tasks.names()) - dev_format.demo_types
        self._task_width = min(max(map(len, own_names), default=0), _MAX_TASK_WIDTH)
        self._level = level_of("worker", settings.log_level)
        self._has_tracebacks = settings.log_tracebacks
        self._folder = Path.cwd()

    def print(self, job_type: str, settlement: Settlement, state: JobState, duration_s: float | None = None) -> None:
        """Prints the end of an attempt. The texts of a settlement are already masked."""
        word, color, level = _OUTCOMES[state]
        if settlement.outcome is Outcome.CONTINUE and state is JobState.SCHEDULED:
            word = "continued"
        if job_type in dev_format.demo_types or level < self._level:
            return
        task, outcome = _one_line(job_type).ljust(self._task_width), word.ljust(_OUTCOME_WIDTH)
        duration = _format_duration(duration_s).rjust(6)
        line = f"{task} {dev_format.style(outcome, color)} {duration}"
        line += self._details(settlement, used=len(f"00:00:00 {task} {outcome} {duration}"))
        if self._has_tracebacks and settlement.traceback:
            line += f"\n{dev_format.escape_controls(settlement.traceback.rstrip())}"
        write_line(dev_format.with_time(line))

    def _details(self, settlement: Settlement, *, used: int) -> str:
        """Returns the rest of the line. An error that does not fit goes below it, where it stays readable."""
        if settlement.wait is not None:
            return f"  at step {settlement.wait.name!r}"
        if not settlement.error_kind:
            return ""
        place = f"  {self._place(settlement.frame)}" if settlement.frame else ""
        error = _one_line(f"{settlement.error_kind}: {settlement.error_message}").removesuffix(":")
        columns = dev_format.terminal_width()
        if used + len(one_row := f"{place}  {error}") <= columns:
            return one_row
        rows = textwrap.wrap(error, columns - 2, max_lines=_MAX_ERROR_ROWS, placeholder=" …")
        return "\n".join([place, *rows])

    def _place(self, frame: str) -> str:
        """Converts `module:function:line` to `file:line`. A file outside the current folder keeps its module's name."""
        module, line = frame.partition(":")[0], frame.rpartition(":")[2]
        file = Path(getattr(sys.modules.get(module), "__file__", None) or "")
        return _one_line(f"{file.relative_to(self._folder) if file.is_relative_to(self._folder) else module}:{line}")


def _one_line(text: str) -> str:
    return dev_format.escape_controls(" ".join(text.split()))


def _format_duration(seconds: float | None) -> str:
    if seconds is None:
        return ""
    if (ms := round(seconds * 1000)) < 1000:
        return f"{ms} ms" if ms else "<1 ms"
    return f"{seconds:.1f} s" if seconds < 100 else f"{seconds:.0f} s"
