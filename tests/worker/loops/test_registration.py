"""A worker's reports: what they say, and that no command gets lost on the way."""

from typing import Any

import pytest

from leaseforge import task
from leaseforge.core.catalog.search_fields import list_search_fields
from leaseforge.core.catalog.task_catalog import read_recent_catalog
from leaseforge.features.workers.model import Registered, WorkerState
from leaseforge.model.errors import StoreUnavailable
from leaseforge.tasks.registry import Registry
from leaseforge_worker.loops.registration import WorkerRegistration
from leaseforge_worker.loops.task_publisher import TaskPublisher
from leaseforge_worker.monitoring.monitor import Monitor
from leaseforge_worker.settings import WorkerSettings
from tests.support.live_queue import LiveQueue
from tests.worker.builders import ScriptedSyncStore

NOTHING = Registered("", "", {"default": 3})
QUIET = Registered("1", "quiet", {"default": 3})


@task(name="echo", search=["order"])
def echo(order: int) -> None: ...


class RegistrationHarness:
    """A worker's registration over a scripted store, and the commands it was given."""

    def __init__(self, *answers: Any, tasks: Any = (), store: Any = None) -> None:
        self.store = ScriptedSyncStore(*answers)
        self.commands: list[str] = []
        self.monitor = Monitor()
        self.registration = WorkerRegistration(
            WorkerSettings(),
            Registry(tasks),
            store=store or self.store,
            run_id="w1",
            queues=lambda: ["default"],
            running=lambda: [],
            state=lambda: WorkerState.RUNNING,
            command=self.commands.append,
            monitor=self.monitor,
        )

    def report(self, times: int = 1) -> None:
        for _ in range(times):
            self.registration.run_once()

    def confirmed_ids(self) -> list[Any]:
        return [dict(call.args)["confirmed_command_id"] for call in self.store.calls]


def test_a_command_is_obeyed_and_confirmed_by_the_next_report() -> None:
    harness = RegistrationHarness(NOTHING, QUIET, NOTHING)

    harness.report(3)

    assert harness.commands == ["quiet"]
    assert harness.confirmed_ids() == ["", "", "1"]
    assert harness.registration.consumers == {"default": 3}


def test_a_command_in_a_lost_reply_arrives_with_the_next_report() -> None:
    harness = RegistrationHarness(StoreUnavailable("the reply was lost"), QUIET, NOTHING)

    harness.report(3)

    assert harness.commands == ["quiet"]
    assert harness.confirmed_ids() == ["", "", "1"]


def test_a_command_that_comes_again_because_the_confirmation_got_lost_is_not_obeyed_twice() -> None:
    harness = RegistrationHarness(QUIET, StoreUnavailable("the report was lost"), QUIET, NOTHING)

    harness.report(4)

    assert harness.commands == ["quiet"]
    assert harness.confirmed_ids() == ["", "1", "1", "1"]


def test_a_command_with_a_new_id_runs_again() -> None:
    harness = RegistrationHarness(QUIET, Registered("2", "resume", {}), Registered("3", "quiet", {}))

    harness.report(3)

    assert harness.commands == ["quiet", "resume", "quiet"]


@pytest.mark.parametrize(
    ("replies", "commands"),
    [
        ([Registered("1@1000", "quiet", {}), NOTHING, NOTHING], ["quiet", "resume"]),
        ([Registered("1@99999999999999", "quiet", {}), NOTHING, NOTHING], ["quiet"]),
        ([Registered("1@1000", "quiet", {}), Registered("2", "quiet", {}), NOTHING], ["quiet", "quiet"]),
    ],
    ids=["ended", "not ended", "replaced"],
)
def test_a_quiet_worker_resumes_once_at_the_end_of_its_command(replies, commands) -> None:
    harness = RegistrationHarness(*replies)

    harness.report(3)

    assert harness.commands == commands


def test_task_details_are_published_once_after_the_first_successful_report(monkeypatch) -> None:
    away = StoreUnavailable("away")
    harness = RegistrationHarness(away, NOTHING, away, NOTHING, 1, 1, 1, 1, NOTHING, tasks=[echo])
    monkeypatch.setattr(TaskPublisher, "renew", lambda *_: True)  # it has its own tests

    harness.report(4)

    refused, *published = [call for call in harness.store.calls if call.script.name != "register_worker"]
    assert refused is published[0]
    assert ("echo", Registry([echo]).forms()["echo"]) in [call.rest for call in published]
    assert len(set(map(id, published))) == 4  # search fields, payload schemas, defaults and signatures
    assert not harness.monitor.redis_status.degraded
    assert not harness.store.answers


def test_an_outage_only_skips_a_report() -> None:
    harness = RegistrationHarness(StoreUnavailable("away"), NOTHING)

    harness.report()
    assert harness.monitor.redis_status.degraded
    harness.report()

    assert not harness.monitor.redis_status.degraded


def test_search_fields_come_back_after_redis_lost_its_data(redis_url: str) -> None:
    with LiveQueue(redis_url) as line:
        harness = RegistrationHarness(tasks=[echo], store=line)
        harness.report()
        line.raw.flushdb()

        harness.report()

        assert [field.name for field in line.run(list_search_fields())] == ["order"]


def test_task_options_come_back_after_redis_lost_its_data(redis_url: str) -> None:
    with LiveQueue(redis_url) as line:
        harness = RegistrationHarness(tasks=[echo], store=line)
        harness.report()
        line.raw.flushdb()

        harness.report()

        assert list(line.run(read_recent_catalog(0)).versions) == ["echo"]
