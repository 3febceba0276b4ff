"""An action on all matches counts and changes exactly the jobs that its page lists."""

import html
import random
import re
from urllib.parse import urlencode

import pytest

from leaseforge.core.queries.jobs import get_job
from leaseforge.core.transitions.actions.jobs import DeleteOptions, cancel_job, delete_job
from leaseforge.core.transitions.actions.queues import pause_queue
from leaseforge.core.transitions.enqueue.calls import enqueue_job
from leaseforge.core.transitions.settle.settlements import Outcome
from leaseforge.features.bulk.model import ACTION_STATES, BulkAction
from leaseforge.model.limits import MAX_LEASE_MS
from leaseforge.model.states import JobState
from leaseforge.model.validation import new_job
from leaseforge_console.bulk import routes
from leaseforge_console.dead import views as dead_views
from leaseforge_console.jobs import routes as job_routes
from tests.api.support import claim_next, settle
from tests.console.browsing import hidden_fields, words
from tests.console.bulk.test_operations_pages import OPERATIONS, wait_for
from tests.console.jobs.test_list import listed

QUEUES, TYPES, TAGS = ("mail-eu", "mail-us", "shop"), ("send", "charge"), ("vip", "eu")
ERRORS = (("OSError", "timed out"), ("KeyError", "not found"), ("OSError", "no route to shop"))
KINDS = ("ready", "held", "scheduled", "retrying", "running", "completed", "cancelled", "deleted", *["dead"] * 4) * 7
FILTERS = [
    f"{sign}{name}:{value}"
    for name, values in (("queue", QUEUES), ("type", TYPES))
    for value in values
    for sign in ("", "-")
]
STATES = ("waiting", "held", "ready", "scheduled", "delayed", "dead", "deleted")
JOB_TERMS = [*FILTERS, *(f"state:{state}" for state in STATES), "state:waiting", "-state:waiting", "-state:held"]
JOB_TERMS += ["tag:vip", "tag:eu", "+tag:eu", "vip", "key:acme", "error:timed", "priority:>0", "created:1h"]
ERROR_TERMS = [*FILTERS, "mail-eu", "mail", "shop", "oserror", '"timed out"', "error:found", "-route", "KeyError:"]
PAGES = {
    "jobs": (JOB_TERMS, ("delete", "cancel", "reprioritise")),
    "delayed": (JOB_TERMS, ("delete", "cancel", "reprioritise")),
    "failed": (ERROR_TERMS, ("retry", "move", "delete")),
}


async def add_job(store, chance, kind):
    queue = chance.choice(QUEUES)
    is_claimed = kind in ("retrying", "running", "completed", "dead")
    job = new_job(
        chance.choice(TYPES),
        queue=queue,
        tags=chance.sample(TAGS, chance.randrange(3)),
        key="acme" if kind == "held" else None,
        priority=100 if is_claimed else chance.randrange(2),
        delay_ms=chance.choice((600_000, 86_400_000)) if kind == "scheduled" else 0,
    )
    await store.run(enqueue_job(job))
    if kind == "held":
        await store.run(pause_queue(queue, key="acme"))
    elif kind in ("cancelled", "deleted"):
        await store.run(cancel_job(job.id, action_id="a") if kind == "cancelled" else delete_job(job.id))
    elif kind == "completed":
        await settle(store, await claim_next(store, queue), Outcome.COMPLETE)
    elif is_claimed:
        claimed, (error_kind, message) = await claim_next(store, queue, MAX_LEASE_MS), chance.choice(ERRORS)
        failure = {"error_kind": error_kind, "error_message": message, "delay_ms": 600_000, "job_type": job.type}
        if kind != "running":
            await settle(store, claimed, Outcome.FAIL, max_attempts=1 if kind == "dead" else 9, **failure)
    return job.id


async def read_list(visitor, path):
    """Returns the jobs on all pages of a list. For Dead letters, those behind its rows."""
    page = (await visitor.get(path)).text
    ids = listed(page)
    rows = re.findall(r'class="row"\s+href="([^"]+)"', page) if "/failed" in path else []
    for link in (*rows, *re.findall(r'href="([^"]+)"\s+rel="next"', page)):
        ids += await read_list(visitor, html.unescape(link))
    return ids


def read_form(page, name, action):
    """Returns the fields that the page sends for this action on all matches, or None if it has no such button."""
    for form in re.findall(rf'<form[^>]*action="{OPERATIONS}".*?</form>', page, re.DOTALL):
        is_for_all = re.search("(matches|all|all dead jobs)…<", form) if name == "failed" else "select-all" in form
        if is_for_all and re.search(rf'name="action"\s+value="{action}"', form):
            fields = {"action": [action]} if name == "failed" else {"action": [action], "all": ["1"]}
            for field, value in re.findall(r'<input type="hidden"\s+name="(q|all|group)"\s+value="([^"]*)"', form):
                fields.setdefault(field, []).append(html.unescape(value))
            return fields
    return None


@pytest.mark.parametrize("name", PAGES)
@pytest.mark.parametrize("rounds", [24, pytest.param(200, marks=pytest.mark.soak)])
async def test_list_dialog_and_action_agree(operator, store, app, monkeypatch, chance: random.Random, name, rounds):
    monkeypatch.setattr(routes, "COUNT_WAIT_S", 60)
    monkeypatch.setattr(job_routes, "PAGE_SIZE", 20)
    monkeypatch.setattr(dead_views, "PAGE_SIZE", 7)
    for queue in (*QUEUES, "spare"):
        await store.run(enqueue_job(job := new_job("send", queue=queue)))
        await store.run(delete_job(job.id, options=DeleteOptions(erase=True)))
    (terms, actions), ids, acted = PAGES[name], [await add_job(store, chance, kind) for kind in KINDS], 0

    async def read_jobs():
        jobs = [await store.run(get_job(job_id, with_deleted=True)) for job_id in ids]
        return {job.id: (job.state, job.queue, job.priority, job.cancel_requested) for job in jobs}

    for _ in range(rounds):
        search = {"q": " ".join(chance.sample(terms, chance.randint(1, 3)))}
        search |= {"tab": chance.choice(("", "scheduled", "retrying", "held"))} if name == "delayed" else {}
        path, action = f"/console/{name}?{urlencode(search)}", chance.choice(actions)
        app.state.live.refresh()
        form = read_form((await operator.get(path)).text, name, action)
        if form is None or not (shown := await read_list(operator, path)):
            continue
        before, acted = await read_jobs(), acted + 1
        states = (JobState.DEAD,) if name == "failed" else ACTION_STATES[BulkAction(action)]
        expected = {job_id for job_id in shown if before[job_id][0] in states}

        answer = await operator.post(OPERATIONS, form, to_queue="spare", priority=str(-acted))
        dialog = (await operator.get(run := answer.headers["location"])).text
        count = re.search(r"Only th(?:ese (\d+)|is job)|No jobs to", words(dialog))
        assert int(count[1] or "this" in count[0]) == len(expected), (path, action)
        if expected:
            await operator.post(run, hidden_fields(dialog, run) | {"lists_errors": "", "rate": "10000"})
            await wait_for(store, run.removesuffix("/run"), "done")

        after, stopping = await read_jobs(), {job_id for job_id in ids if before[job_id][-1]}
        assert {job_id for job_id in ids if after[job_id] != before[job_id]} == expected - stopping, (path, action)
        # New jobs replace the changed ones. These go first, so that a claim takes the job that it is meant for.
        replaced = [job_id for job_id in ids if job_id in expected and after[job_id][0] is not JobState.RUNNING]
        for job_id in replaced:
            await store.run(delete_job(job_id, options=DeleteOptions(erase=True)))
        for place in map(ids.index, replaced):
            ids[place] = await add_job(store, chance, KINDS[place])
    print(f"{acted} actions")
    assert acted >= rounds // 4
