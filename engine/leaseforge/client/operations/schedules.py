"""Client methods for schedules."""

from datetime import datetime
from typing import Any

from leaseforge.client.methods import operation
from leaseforge.features.schedules import actions as schedules
from leaseforge.features.schedules.model import ScheduleInfo, ScheduleRun
from leaseforge.model.job_request import NewJob
from leaseforge.model.schedule import Schedule
from leaseforge.store.call import Plan


class ScheduleOperations:
    """Reads and changes schedules."""

    @operation
    def schedule(self, name: str, job: NewJob[Any], when: Schedule, /) -> Plan[ScheduleInfo]:
        """Creates or replaces a schedule that enqueues copies of `job`. Raises ScheduleInCode."""
        return schedules.save_schedule(name, job, when)

    @operation
    def schedules(self, queue: str | None = None, /, *, offset: int = 0, limit: int = 100) -> Plan[list[ScheduleInfo]]:
        """Returns up to 100 schedules by queue and name, each with its last 20 runs."""
        page = yield from schedules.list_schedules(queue=queue, offset=offset, limit=limit)
        return page.schedules

    @operation
    def get_schedule(self, name: str, /, *, queue: str | None = None) -> Plan[ScheduleInfo]:
        """Returns a schedule with its last 50 runs. Give `queue` if several have the name. Raises ScheduleNotFound."""
        return schedules.get_schedule(name, queue=queue)

    @operation
    def pause_schedule(
        self, name: str, /, *, until: datetime | None = None, queue: str | None = None, reason: str = ""
    ) -> Plan[ScheduleInfo]:
        """Pauses a schedule until you resume it, or until a time. Due times during the pause get no job."""
        return schedules.pause_schedule(name, queue=queue, until=until, reason=reason)

    @operation
    def resume_schedule(self, name: str, /, *, queue: str | None = None) -> Plan[ScheduleInfo]:
        """Ends a pause. The schedule continues with its next future due time."""
        return schedules.resume_schedule(name, queue=queue)

    @operation
    def run_schedule(
        self, name: str, /, *, queue: str | None = None, action_id: str | None = None
    ) -> Plan[ScheduleRun]:
        """Adds a run now, also during a pause. Its `job_id` is None if the overlap policy skips it."""
        return schedules.run_schedule(name, queue=queue, action_id=action_id)

    @operation
    def skip_next_run(
        self, name: str, /, *, queue: str | None = None, action_id: str | None = None
    ) -> Plan[ScheduleInfo]:
        """Skips the next run of a schedule, or the late one."""
        return schedules.skip_next_run(name, queue=queue, action_id=action_id)

    @operation
    def delete_schedule(self, name: str, /, *, queue: str | None = None) -> Plan[None]:
        """Deletes a schedule and its list of runs. Its jobs stay. Raises ScheduleInCode."""
        yield from schedules.delete_schedule(name, queue=queue)
