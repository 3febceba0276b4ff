"""A worker's settings from its environment."""

import pytest

from leaseforge.common.config import read_settings
from leaseforge.model.errors import SettingsError
from leaseforge.model.retry_policy import RetryPolicy
from leaseforge_worker.queue_order import QueueSelection
from leaseforge_worker.runtime.event_loop import WorkerEventLoop
from leaseforge_worker.settings import WorkerSettings


def test_the_defaults_need_no_setting() -> None:
    settings = read_settings(WorkerSettings, {})

    assert settings.queues == QueueSelection()
    assert (settings.concurrency, settings.batch_size, settings.lease_ms, settings.drain_s) == (16, 200, 10_000, 30.0)
    assert settings.metrics_address == ("127.0.0.1", 8081)
    assert settings.policy == RetryPolicy()


def test_settings_come_from_their_variables() -> None:
    settings = read_settings(
        WorkerSettings,
        {
            "LEASEFORGE_WORKER_QUEUES": "a=2,b=1",
            "LEASEFORGE_WORKER_CONCURRENCY": "4",
            "LEASEFORGE_BATCH_SIZE": "1",
            "LEASEFORGE_LEASE_SECONDS": "1.5",
            "LEASEFORGE_RETRY_DELAY": "0.2",
            "LEASEFORGE_MAX_RETRY_DELAY": "5m",
            "LEASEFORGE_METRICS_ADDR": "off",
        },
    )

    assert settings.queues == QueueSelection(("a", "b"), {"a": 2, "b": 1})
    assert (settings.concurrency, settings.batch_size, settings.lease_ms) == (4, 1, 1500)
    assert settings.metrics_address is None
    assert settings.policy == RetryPolicy(backoff_base_ms=200, backoff_cap_ms=300_000)


def test_all_wrong_settings_are_reported_at_once() -> None:
    wrong = {
        "LEASEFORGE_WORKER_QUEUES": "a b",
        "LEASEFORGE_WORKER_CONCURRENCY": "0",
        "LEASEFORGE_BATCH_SIZE": "201",
        "LEASEFORGE_LEASE_SECONDS": "0.1",
        "LEASEFORGE_DRAIN_SECONDS": "-1",
        "LEASEFORGE_METRICS_ADDR": "nowhere",
        "LEASEFORGE_LOG_LEVEL": "loud",
        "LEASEFORGE_REDIS_URL": "http://x",
    }

    with pytest.raises(SettingsError) as told:
        read_settings(WorkerSettings, wrong)

    assert {problem.field for problem in told.value.problems} == set(wrong)


def test_the_redis_url_is_left_out_of_the_repr() -> None:
    settings = read_settings(WorkerSettings, {"LEASEFORGE_REDIS_URL": "redis://:hunter2@127.0.0.1/0"})

    assert "hunter2" not in repr(settings)


@pytest.mark.parametrize(("environ", "package"), [({}, "uvloop"), ({"LEASEFORGE_WORKER_UVLOOP": "false"}, "asyncio")])
def test_uvloop_can_be_turned_off(environ: dict[str, str], package: str) -> None:
    event_loop = WorkerEventLoop(prefers_uvloop=read_settings(WorkerSettings, environ).uvloop)
    event_loop.close()

    assert type(event_loop.loop).__module__.startswith(package)
