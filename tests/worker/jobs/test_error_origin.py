"""A failure names the application's innermost frame and its release."""

import json

import pytest

from leaseforge.core.queries.error_groups import list_error_groups
from leaseforge.features.workers.queries import list_workers
from leaseforge.model.validation import new_job
from leaseforge.store.async_store import Store
from leaseforge.tasks.context import Context
from leaseforge.tasks.decorator import task
from leaseforge_worker.jobs.outcomes import failure_from
from tests.worker import isolated_tasks
from tests.worker.workers import a_worker, ended, enqueue


@pytest.mark.parametrize(
    ("module", "path", "is_own"),
    [
        ("billing", "/app/billing.py", True),
        ("stripe", "/venv/site-packages/stripe.py", False),
        ("leaseforge.client", "/src/leaseforge/client.py", False),
        (__name__.partition(".")[0] + ".billing", "/venv/site-packages/billing.py", True),
    ],
)
def test_frames_of_libraries_are_skipped(module: str, path: str, is_own: bool) -> None:
    @task
    def work(ctx: Context) -> None: ...

    with pytest.raises(json.JSONDecodeError) as raised:
        exec(compile("import json; json.loads('')", path, "exec"), {"__name__": module})

    assert failure_from(raised.value, work).frame.partition(":")[0] == (module if is_own else __name__)


@pytest.mark.slow
async def test_frame_and_release_of_an_isolated_task_reach_redis(store: Store, redis_url: str) -> None:
    async with a_worker(redis_url, isolated_tasks.parses, release="1.4.2"):
        [job_id] = await enqueue(store, new_job("parses", "{", max_attempts=1))
        job = await ended(store, job_id, within_s=40)
        [worker] = (await store.run(list_workers())).items

    [group] = (await store.run(list_error_groups())).items
    assert group.frame.startswith("tests.worker.isolated_tasks:parses:")
    assert (group.releases, job.history[-1].release, worker.release) == (("1.4.2",), "1.4.2", "1.4.2")
