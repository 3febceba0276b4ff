"""Guarded queues: there a worker runs only the tasks that declare the queue, or that a guard names."""

from collections.abc import Sequence
from dataclasses import dataclass
from fnmatch import fnmatchcase

import structlog

from leaseforge.model.limits import MAX_QUEUES, MAX_TYPE_BYTES
from leaseforge.model.names import name_problems, queue_name_problem
from leaseforge.observability import log_events
from leaseforge.tasks.definition import AnyTask
from leaseforge.tasks.registry import Registry

log = structlog.get_logger()


@dataclass(frozen=True, slots=True)
class QueueGuard:
    """`pattern` is a queue, or a prefix such as `shop.*`. `job_type` is another task that may run there, or ''."""

    pattern: str
    job_type: str = ""

    def __str__(self) -> str:
        return f"{self.pattern}={self.job_type}" if self.job_type else self.pattern


def parse_guards(text: str) -> tuple[QueueGuard, ...]:
    """Reads `mail,shop.*=render`. Raises ValueError, which names every problem."""
    guards, problems = [], []
    for part in text.split(",") if text.strip() else ():
        pattern, has_task, job_type = (word.strip() for word in part.partition("="))
        if problem := queue_name_problem(f"{pattern[:-1]}_" if pattern.endswith("*") else pattern):
            problems.append(f"queue {pattern!r} {problem}")
        if has_task and (name_problems("task", job_type, MAX_TYPE_BYTES) or not {" ", "*", "="}.isdisjoint(job_type)):
            problems.append(f"name one task after '{pattern}=', and repeat the queue for each further task")
        guards.append(QueueGuard(pattern, job_type))
    if len(guards) > MAX_QUEUES:
        problems.append(f"at most {MAX_QUEUES} entries")
    if problems:
        raise ValueError("; ".join(problems))
    return tuple(guards)


def may_run(guards: Sequence[QueueGuard], task: AnyTask, queue: str) -> bool:
    """Returns whether a job of this task may run in this queue."""
    if queue == task.queue:
        return True
    allowed = [guard.job_type for guard in guards if fnmatchcase(queue, guard.pattern)]
    return not allowed or task.name in allowed


def warn_of_unknown_names(guards: Sequence[QueueGuard], tasks: Registry, queues: Sequence[str]) -> None:
    """Logs each guard that may be misspelled. `queues` are those that the worker names."""
    known = {*queues, *(task.queue for task in tasks)}
    for guard in guards:
        # A prefix that allows a task is meant for queues that no task declares.
        is_for_new_queues = guard.job_type and guard.pattern.endswith("*")
        if guard.job_type and guard.job_type not in tasks:
            log.warning(log_events.GUARD_UNKNOWN, guard=str(guard), advice="the worker has no task of this name")
        elif not is_for_new_queues and not any(fnmatchcase(queue, guard.pattern) for queue in known):
            advice = "no task declares this queue, and the worker does not name it: check the spelling"
            log.warning(log_events.GUARD_UNKNOWN, guard=str(guard), advice=advice)
