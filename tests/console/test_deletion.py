"""What the console says about a deletion is what happens: on a nearly full Redis, and a day later."""

import pytest

from tests.console.browsing import hidden_fields, words
from tests.console.bulk.test_operations_pages import OPERATIONS, wait_for
from tests.engine.test_memory_full import full_server  # noqa: F401
from tests.support.live_queue import LiveQueue
from tests.support.memory import fill_to, sweep_all

DELETED = "/console/jobs?q=state:deleted"


@pytest.fixture(scope="module")
def redis_url(full_server):  # noqa: F811
    return full_server.clean_database()


@pytest.fixture
def queue(redis_url):
    with LiveQueue(redis_url, "mail") as queue:
        yield queue
        queue.raw.config_set("maxmemory", 0)


async def open_dialog(visitor, way, job_id):
    """Returns the address and the HTML of a dialog that deletes the only job."""
    await visitor.get("/console/jobs")
    path = {"job": f"/console/jobs/{job_id}/delete", "purge": "/console/queues/mail/purge"}.get(way)
    path = path or (await visitor.post(OPERATIONS, action="delete", q="queue:mail", all="1")).headers["location"]
    return path, (await visitor.get(path)).text


async def confirm(visitor, store, path, dialog):
    answer = await visitor.post(path, hidden_fields(dialog, path), typed="1" if OPERATIONS in path else "mail")
    if OPERATIONS in path and answer.is_redirect:
        await wait_for(store, path.removesuffix("/run"), "done")
    return answer


@pytest.mark.parametrize("way", ["job", "bulk", "purge"])
@pytest.mark.parametrize(("used", "is_final"), [(0.6, False), (0.85, True)])
async def test_dialog_says_whether_a_deletion_is_final(operator, store, queue, way, used, is_final):
    job_id = queue.add()
    fill_to(queue, used)

    path, dialog = await open_dialog(operator, way, job_id)
    answer = await confirm(operator, store, path, dialog)

    assert answer.is_redirect, words(answer.text)
    assert ("24 hours" in words(dialog), "more than 80% full" in words(dialog)) == (not is_final, is_final)
    assert ("Undo" in await operator.text(answer.headers["location"])) is not is_final
    assert (job_id in (await operator.get(DELETED)).text) is not is_final


@pytest.mark.parametrize("way", ["job", "bulk", "purge"])
async def test_deletion_that_has_become_final_is_confirmed_again(operator, store, queue, way):
    job_id = queue.add()
    fill_to(queue, 0.6)
    path, dialog = await open_dialog(operator, way, job_id)
    fill_to(queue, 0.85)

    answer = await confirm(operator, store, path, dialog)

    assert "Redis has filled up" in words(answer.text)
    assert queue.state(job_id) == "ready"
    assert (await confirm(operator, store, path, answer.text)).is_redirect
    assert (await operator.get(f"/console/jobs/{job_id}")).status_code == 404


async def test_deleted_jobs_leave_the_pages_after_a_day(operator, store, queue):
    old, recent = queue.add_many(2)
    for job_id, hours in ((old, 25), (recent, 23)):
        await operator.submit(f"/console/jobs/{job_id}/delete")
        queue.raw.zincrby(queue.key("deleted"), -hours * 3_600_000, job_id)
    restore = f"/console/jobs/{old}/restore"
    stale_form = hidden_fields((await operator.get(restore)).text, restore)

    sweep_all(queue)

    listed = (await operator.get(DELETED)).text
    assert (old in listed, recent in listed) == (False, True)
    assert (await operator.get(f"/console/jobs/{old}")).status_code == 404
    assert (await operator.post(restore, stale_form)).status_code == 404
    await operator.submit(f"/console/jobs/{recent}/restore")
    assert queue.state(recent) == "ready"
