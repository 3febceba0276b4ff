"""`TaskSource`: how a library gives its tasks to a worker."""

from collections.abc import Iterable, Mapping

from leaseforge.model.jobs import NewJob
from leaseforge.model.schedule import Schedule
from leaseforge.tasks.definition import AnyTask


class TaskSource:
    """Base class for an object that creates tasks, such as the application of `leaseforge.celery`.

    A worker finds a source wherever it finds a task: among the variables of its modules, or in `Worker([...])`. It
    calls each method once, in this order, before it starts. They may raise TaskError.
    """

    __slots__ = ()

    def load_tasks(self) -> Iterable["AnyTask | TaskSource"]:
        """Returns the tasks to run, or further sources."""
        return ()

    def load_schedules(self) -> Mapping[str, tuple[NewJob, Schedule]]:
        """Returns a job and its times by the name of the schedule. They work like those of `@task(schedule=...)`."""
        return {}

    def load_queues(self) -> Iterable[str]:
        """Returns queues that the worker serves by default, besides those of the tasks and schedules."""
        return ()
