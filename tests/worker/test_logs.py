"""What a worker logs about failed jobs, and what it adds to the lines of a handler."""

import asyncio
import json
import logging
from collections.abc import Callable
from pathlib import Path

import pytest
from structlog.testing import capture_logs

from leaseforge import Context, Retry, task
from leaseforge.model.limits import MAX_MESSAGE_BYTES
from leaseforge.model.validation import new_job
from leaseforge.observability.logging import JobFilter
from leaseforge.store.async_store import Store
from tests.support import Process
from tests.support.leaseforge_processes import LEASEFORGE
from tests.worker.workers import a_worker, all_ended, ended, enqueue, many

LOGGING_TASKS = """
import logging, structlog
from leaseforge import task

def log_twice(ctx):
    logging.getLogger("shop").info(ctx.job_id)
    structlog.get_logger().info("greeting", message=ctx.job_id)

@task
async def coroutine(ctx): log_twice(ctx)
@task
def thread(ctx): log_twice(ctx)
@task(isolate=True)
async def isolated_coroutine(ctx): log_twice(ctx)
@task(isolate=True)
def isolated_function(ctx): log_twice(ctx)
"""


@task
async def refused(ctx: Context, reason: str) -> None:
    if ctx.attempt == 1:
        raise Retry("not a failure", after=0.001, counts=False)
    raise PermissionError(reason)


@pytest.mark.parametrize("log_tracebacks", [False, True])
async def test_a_failure_is_a_warning_and_the_last_one_an_error(
    store: Store, redis_url: str, log_tracebacks: bool
) -> None:
    reason = "login with password=canary " + "failed " * (MAX_MESSAGE_BYTES // 7)
    [job_id] = await enqueue(store, new_job("refused", reason, max_attempts=2, backoff_base_ms=1))

    with capture_logs() as logs:
        async with a_worker(redis_url, refused, log_tracebacks=log_tracebacks):
            await ended(store, job_id)

    lines = [line for line in logs if line.get("job_id") == job_id]
    assert [(line["event"], line["log_level"], line["attempt"]) for line in lines] == [
        ("job_failed", "warning", 2),
        ("job_dead", "error", 3),
    ]
    for line in lines:
        assert (line["type"], line["error_kind"]) == ("refused", "PermissionError")
        assert line["error"].startswith("login with password=[masked] failed")
        assert len(line["error"]) <= MAX_MESSAGE_BYTES
        assert ("raise PermissionError" in line.get("exception", "")) == log_tracebacks
    assert "canary" not in repr(logs)


@pytest.mark.slow
async def test_each_line_of_a_handler_names_its_job(
    store: Store, redis_url: str, processes: Callable[..., Process], tmp_path: Path
) -> None:
    (tmp_path / "shop.py").write_text(LOGGING_TASKS)
    types = ["coroutine", "thread", "isolated_coroutine", "isolated_function"] * 2
    ids = await enqueue(store, *map(new_job, types))
    settings = {"LEASEFORGE_REDIS_URL": redis_url, "LEASEFORGE_METRICS_ADDR": "off"}

    worker = processes([*LEASEFORGE, "worker", "shop", "--concurrency", "1"], cwd=tmp_path, env=settings)
    await all_ended(store, len(ids))
    worker.end()

    lines = [line for line in map(json.loads, worker.output().splitlines()) if line["logger"] == "shop"]
    assert sorted((line["message"], line["job_id"], line["type"]) for line in lines) == sorted(
        list(zip(ids, ids, types, strict=True)) * 2
    )


async def test_a_program_with_its_own_logging_can_name_concurrent_jobs(
    store: Store, redis_url: str, caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch
) -> None:
    logger, both_run = logging.getLogger("shop"), asyncio.Barrier(2)
    monkeypatch.setattr(logger, "filters", [JobFilter()])

    @task
    async def greet(ctx: Context) -> None:
        await both_run.wait()
        logger.warning(ctx.job_id)

    async with a_worker(redis_url, greet):
        ids = await enqueue(store, *many("greet", 2))
        await all_ended(store, 2)
        logger.warning("outside")

    formatter = logging.Formatter("%(type)s %(job_id)s %(message)s")
    lines = {formatter.format(record) for record in caplog.records if record.name == "shop"}
    assert lines == {"- - outside", *(f"greet {job_id} {job_id}" for job_id in ids)}
