"""Dead jobs move together, and run again in the new queue."""

import re

from leaseforge.core.queries.jobs import get_job
from leaseforge.core.transitions.actions.queues import configure_queue
from leaseforge.core.transitions.settle.settlements import Outcome
from leaseforge.model.errors import JobNotFound
from tests.api.support import claim_job, kill_job, settle
from tests.console.browsing import words
from tests.support.waiting import eventually

OPERATIONS = "/console/operations"


async def fail(store, queue, kind):
    job = await claim_job(store, queue)
    await settle(store, job, Outcome.FAIL, error_kind=kind, max_attempts=1)
    return await store.run(get_job(job.id))


async def test_only_the_jobs_of_the_selected_errors_move(operator, store):
    await store.run(configure_queue("slow", {"max_running": 1}))
    jobs = [await fail(store, queue, kind) for queue in ("mail", "shop") for kind in ("KeyError", "OSError")]
    groups = [f"{job.queue}/{job.group}" for job in (jobs[0], jobs[3])]
    button = re.search(r'<button[^>]*value="move"[^>]*>Move and retry…', (await operator.get("/console/failed")).text)
    assert "hidden>" not in button[0]

    dialog = (await operator.post(OPERATIONS, {"group": groups}, action="move", q="state:dead")).text
    form = {}
    for name, value in re.findall(r'type="hidden"\s+name="(\w+)"\s+value="([^"]*)"', dialog.partition("<dialog")[2]):
        form.setdefault(name, []).append(value)
    confirmation = (await operator.post(OPERATIONS, form, to_queue="slow")).headers["location"]
    assert "They run again in the new queue." in words(dialog)
    assert re.search("Move 2 dead jobs.*Retry in slow", await operator.text(confirmation))
    await operator.submit(confirmation, rate="50")

    async def has_moved():
        try:
            found = [await store.run(get_job(job.id)) for job in jobs]
        except JobNotFound:  # on its way
            return False
        return [job.queue for job in found] == ["slow", "mail", "shop", "slow"]

    await eventually(has_moved)


async def test_one_selected_dead_job_gets_its_own_dialog(operator, store):
    job_id = await kill_job(store)
    await operator.get("/console/jobs?q=state:dead")

    answer = await operator.post(OPERATIONS, action="move", q="state:dead", id=job_id)

    assert 'name="to_queue"' in (await operator.get(answer.headers["location"])).text
