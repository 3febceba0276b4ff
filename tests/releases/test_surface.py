"""Everything that the manual of the latest release teaches still exists."""

import json

from tests.releases.dumps import FOLDER, LATEST
from tests.releases.surface import read_surface

REMOVED: set[str] = {
    "log events: step_not_awaited",
    "log events: step_value_changed",
    "python: leaseforge.Continue is Retry",
    "python: leaseforge.Continue.counts",
}
"""Entries that the next release removes on purpose. Each needs its step in docs/upgrading.md."""
_WITH_WARNING = """
    cancel_job create_batch edit_job enqueue_job enqueue_many_jobs import_exported_jobs pause_schedule
    promote_delayed_job reprioritise_job requeue_ended_job reschedule_job restart_running_job restore_deleted_job
    resume_schedule retry_dead_job retry_job save_schedule show_job show_schedule skip_schedule_next_run
"""
_LISTS_WITH_WARNING = "list_dead_jobs list_delayed_jobs list_jobs list_queue_jobs list_schedules search_ended_jobs"
REMOVED |= {f"http: {operation} answer.warning" for operation in _WITH_WARNING.split()}
REMOVED |= {f"http: {operation} answer.items.warning" for operation in _LISTS_WITH_WARNING.split()}
REMOVED |= {"http: show_job_family answer.members.job.warning", "log events: queue_omitted"}


def test_nothing_of_the_latest_release_is_gone():
    surface, today = json.loads((FOLDER / LATEST.commit / "surface.json").read_text("utf-8")), read_surface()

    gone = {f"{part}: {entry}" for part, entries in surface.items() for entry in set(entries) - set(today[part])}

    assert sorted(gone) == sorted(REMOVED)
