"""The page "Workflows": its counts, its lists, and answering the selected jobs."""

import asyncio
import html
import re
from datetime import UTC, datetime

import pytest

from leaseforge.core.queries.queues import get_queue
from leaseforge.core.queries.steps import get_step
from leaseforge.core.transitions.actions.jobs import cancel_job, delete_job, requeue_job
from leaseforge.core.transitions.settle.settlements import Outcome
from leaseforge.core.transitions.steps.calls import decide_step
from leaseforge.features.search.reindex import reindex_queue
from leaseforge.features.waits import queries
from leaseforge.model.states import JobState
from leaseforge.model.steps import StepKind, StepState
from leaseforge_auth.access.permissions import Role
from leaseforge_auth.audit.entries import Step, decode
from leaseforge_auth.audit.store import read_newest_entries
from leaseforge_console.waits import routes, views
from leaseforge_console.web.cache import TimedCache
from leaseforge_control.background import wait_counter
from leaseforge_control.live.snapshot import Snapshot
from tests.console.browsing import hidden_fields, words
from tests.control.actions.limited import limit_root
from tests.support import eventually
from tests.support.live_queue import LiveQueue
from tests.support.steps import finish_part, save, start, steps_of, suspend


@pytest.fixture
def queue(redis_url):
    with LiveQueue(redis_url) as opened:
        yield opened


def add_waits(queue, count, kind, name="wait", job_type="ship", **wait):
    """Returns the ids of jobs that wait at their first step."""
    jobs = [start(queue, type=job_type) for _ in range(count)]
    for job in jobs:
        suspend(queue, job, kind, name, **wait)
        queue.raw.hset(queue.record_key(job.id), "search", f'["order:o-{job.id[:8]}"]')
    return [job.id for job in jobs]


def selection(job_ids, number=1):
    return [f"{job_id}.{number}" for job_id in job_ids]


async def open_group(visitor, job_type):
    [link] = re.findall(rf'href="([^"]+;type={job_type}[^"]*)"', (await visitor.get("/console/waits")).text)
    return (await visitor.get(html.unescape(link))).text


async def test_an_approval_is_given_from_its_row_and_the_timeline_shows_when(operator, viewer, queue):
    [job_id] = add_waits(queue, 1, StepKind.APPROVAL)
    [link] = re.findall(r'href="(/console/waits/confirm[^"]*)"', await open_group(operator, "ship"))
    assert "Approve…" not in await open_group(viewer, "ship")

    dialog = await operator.get(html.unescape(link))
    await operator.post("/console/waits/decision", hidden_fields(dialog.text, "/console/waits/decision"))

    assert re.search(r"Approved by \w+ Ended .*?\d\d:\d\d:\d\d", await operator.text(f"/console/jobs/{job_id}"))


async def test_each_type_and_step_has_a_row_that_leads_to_its_jobs(viewer, queue):
    add_waits(queue, 3, StepKind.SLEEP, "nap", "trial")
    couriers = add_waits(queue, 2, StepKind.SIGNAL, "courier <b>")
    queue.add(delay_ms=60_000)

    page, group = await viewer.text("/console/waits"), await open_group(viewer, "ship")

    assert "All Approval 0 Signal 2 Child jobs 0 Sleep 3" in page
    assert re.search("ship line 2 courier <b> Signal, oldest .* trial line 3 nap Sleep, ", page)
    assert sorted(re.findall(r'<tr id="job-([^"]+)"', group)) == sorted(couriers)
    assert (
        f"order o-{couriers[0][:8]}" in words(group),
        "checkbox" in group.partition("<main")[2].partition("</main")[0],
    ) == (True, False)
    assert "5 jobs wait at a step: 2 for a signal, 3 sleeping" in await viewer.text("/console/queues/line")
    assert 'data-label="Continues"' in await open_group(viewer, "trial")


async def test_each_job_of_a_type_is_in_one_count_that_leads_to_it(viewer, queue):
    at_step = [*add_waits(queue, 2, StepKind.SIGNAL), *add_waits(queue, 1, StepKind.SLEEP)]
    add_waits(queue, 1, StepKind.SIGNAL, job_type="other")
    expected = {
        "Running: 1 job": [start(queue, type="ship").id],
        "At a step: 3 jobs": sorted(at_step),
        "Scheduled: 1 job": [queue.add("ship", delay_ms=60_000)],
        "Waiting: 1 job": [queue.add("ship")],
    }

    page = (await viewer.get("/console/waits")).text

    found = {}
    for link, label in re.findall(r'href="([^"]+type%3Aship[^"]+)" aria-label="([^"]+)"', page):
        found[label] = sorted(re.findall(r'<tr id="job-([^"]+)"', (await viewer.get(html.unescape(link))).text))
    assert found == expected


async def test_a_large_queue_is_counted_in_the_background_and_lists_its_oldest_jobs(viewer, queue, app, monkeypatch):
    monkeypatch.setattr(wait_counter, "MAX_AT_ONCE", 0)
    monkeypatch.setattr(queries.limits, "CHUNK", 2)
    monkeypatch.setattr(queries, "MAX_LISTED", 2)
    monkeypatch.setattr(queries, "MAX_GROUPS", 1)
    add_waits(queue, 7, StepKind.SIGNAL, duration_ms=60_000)
    for name in ("page 1", "page 2"):
        add_waits(queue, 1, StepKind.SLEEP, name, "crawl")
    app.state.live.waits.expire()

    async def is_counted():
        return "Signal 7 Child jobs 0 Sleep 2" in await viewer.text("/console/waits")

    await eventually(is_counted)
    assert "crawl line 2 Other steps Sleep" in await viewer.text("/console/waits")
    group = await open_group(viewer, "ship")
    assert "The oldest 2 of 7 jobs" in words(group)
    [link] = re.findall(r'href="([^"]+)"\s*>Show all in Jobs', group)
    assert "7 jobs" in await viewer.text(html.unescape(link))


async def test_the_counts_of_a_deleted_queue_are_forgotten(store, queue, monkeypatch):
    monkeypatch.setattr(wait_counter, "MAX_AT_ONCE", 0)
    [job_id] = add_waits(queue, 1, StepKind.SIGNAL)
    counter, now = wait_counter.WaitCounter(store), datetime.now(UTC)
    snapshot = Snapshot(now, (await store.run(get_queue(queue.name)),), ())

    async def has_groups():
        return bool((await counter.read(snapshot)).groups)

    counting = asyncio.create_task(counter.run())
    try:
        await eventually(has_groups)
        queue.run(cancel_job(job_id, action_id="op"))
        await counter.read(Snapshot(now, (), ()))

        assert not await has_groups()
    finally:
        counting.cancel()


async def test_a_search_finds_waiting_jobs_only(viewer, queue):
    first, _ = add_waits(queue, 2, StepKind.APPROVAL)
    other = queue.add(delay_ms=60_000)

    found = (await viewer.get(f"/console/waits?q=id:{first} id:{other}")).text

    assert re.findall(r'<tr id="job-([^"]+)"', found) == [first]
    assert (await viewer.get('/console/waits?q="open')).status_code == 400


async def test_each_selected_approval_is_decided_and_audited_once(operator, queue, store):
    late, *open_ids = add_waits(queue, 3, StepKind.APPROVAL)
    [sleeping] = add_waits(queue, 1, StepKind.SLEEP)
    queue.run(decide_step(late, 1, approved=False, by="bob"))
    await operator.get("/console/waits")
    fields = {"wait": selection([late, *open_ids, sleeping]), "approved": "true", "reason": "checked"}

    await operator.post("/console/waits/decision", **fields)

    assert "Approved 2 jobs. 2 jobs did not wait for this." in await operator.text("/console/waits")
    decisions = [steps_of(queue, job_id)["wait"].approval for job_id in (late, *open_ids)]
    assert [(each.approved, each.reason) for each in decisions] == [(False, ""), (True, "checked"), (True, "checked")]
    entries = [decode(each.body) for each in (await store.run(read_newest_entries(count=20))).entries]
    targets = [each.target for each in entries if each.action == "job.decide" and each.step is Step.OUTCOME]
    assert sorted(targets) == sorted(["", *open_ids])


@pytest.mark.parametrize("verb", ["skip", "cancel"])
async def test_a_job_that_has_gone_on_to_another_wait_stays(operator, queue, verb):
    chosen, moved_on = add_waits(queue, 2, StepKind.SIGNAL)
    await operator.get("/console/waits")

    await operator.post(f"/console/waits/{verb}", wait=[*selection([chosen]), *selection([moved_on], 7), "x"])

    assert steps_of(queue, chosen)["wait"].is_skipped is (verb == "skip")
    assert (queue.job(chosen).state is JobState.CANCELLED) is (verb == "cancel")
    assert (queue.job(moved_on).waits_for, steps_of(queue, moved_on)["wait"].state) == ("signal", StepState.WAITING)


async def test_signals_go_to_the_name_of_the_signal_unless_a_value_does_not_fit(operator, queue):
    texts = add_waits(queue, 1, StepKind.SIGNAL, "day 2", signal="paid", value_type="str")
    numbers = add_waits(queue, 1, StepKind.SIGNAL, value_type="int")
    dialog = await operator.text(f"/console/waits/confirm?action=signal&wait={selection(texts)[0]}")

    refused = await operator.post("/console/waits/signal", wait=selection(texts + numbers), value='"DHL-1"')
    await operator.post("/console/waits/signal", wait=selection(texts + numbers), value="12345")

    assert ("The task expects str." in dialog, "The task expects int." in refused.text) == (True, True)
    assert (steps_of(queue, texts[0])["day 2"].value, steps_of(queue, numbers[0])["wait"].value) == (
        b'"12345"',
        b"12345",
    )


async def test_a_limited_account_sees_and_answers_only_the_waits_of_its_queue(admin, queue, redis_url, store):
    others = add_waits(queue, 1, StepKind.APPROVAL, job_type="theirs")
    with LiveQueue(redis_url, "mine") as mine:
        own = add_waits(mine, 1, StepKind.SLEEP, job_type="ours")
    limit_root(redis_url, ["mine"], Role.OPERATOR, username="admin")

    page = await admin.text("/console/waits")
    await admin.post("/console/waits/skip", wait=selection(own + others))

    assert ("ours" in page, "theirs" in page) == (True, False)
    assert [(await store.run(get_step(job_id, 1))).is_skipped for job_id in own + others] == [True, False]


async def test_a_viewer_gets_no_dialog(viewer):
    assert (await viewer.get("/console/waits/confirm?action=approve")).status_code == 403


async def test_lists_of_jobs_offer_neither_run_now_nor_move_for_waits(operator, queue):
    add_waits(queue, 1, StepKind.SIGNAL)

    waits, delayed = await operator.text("/console/jobs?q=state:signal"), (await operator.get("/console/delayed")).text

    assert ("Cancel…" in waits, "Run now" in waits, "Move…" in waits) == (True, False, False)
    assert "Move…" in await operator.text("/console/jobs?q=state:held")
    assert "Search for state:signal" in await operator.text("/console/jobs?q=waits:signal")
    offered = dict(re.findall(r'value="(promote|move|cancel)"[^>]*data-for-states="([^"]*)"', delayed))
    assert 'data-states="step"' in delayed
    assert {action for action, states in offered.items() if "step" in states} == {"cancel"}


def test_a_queue_without_steps_is_not_read(queue, monkeypatch):
    monkeypatch.setattr(queries.limits, "CHUNK", 1)
    queue.add(delay_ms=60_000)

    assert queue.run(queries.scan_waits_call(queue.name, b"", b"")) == [[], [], []]
    add_waits(queue, 1, StepKind.SLEEP)
    assert queue.run(queries.scan_waits_call(queue.name, b"", b""))[0]


def end_after_a_step(queue, job_type, outcome, **settlement):
    job = start(queue, type=job_type)
    save(queue, job, "refund")
    queue.settle(job, outcome, **settlement)
    return job.id


async def test_a_type_is_listed_for_as_long_as_it_has_a_job(viewer, queue):
    job_id = end_after_a_step(queue, "collect", Outcome.COMPLETE)
    queue.add(type="plain")

    page = await viewer.text("/console/workflows")
    queue.run(delete_job(job_id))

    assert "collect line No job waits at a step 0 0 0 0 0 1" in page
    assert "plain" not in page
    assert "No workflows" in await viewer.text("/console/workflows")


@pytest.mark.parametrize(("min_cached", "completed"), [(1, 1), (2, 2)])
async def test_counts_by_state_are_cached_for_many_queues(app, store, queue, monkeypatch, min_cached, completed):
    monkeypatch.setattr(routes, "MIN_CACHED_SIZE", min_cached)
    monkeypatch.setattr(routes, "CACHE_TTL_S", 3600)
    live, cache = app.state.live, TimedCache()

    for _ in range(2):
        end_after_a_step(queue, "collect", Outcome.COMPLETE)
        data = await routes._load(store, await live.snapshot(), live.waits, cache, views.WaitFilter())

    assert data.states == {("line", "collect"): {"completed": completed}}


async def test_a_rare_type_is_listed_among_the_jobs_of_a_busy_queue(viewer, queue, monkeypatch):
    end_after_a_step(queue, "collect", Outcome.FAIL, delay_ms=60_000)
    queue.settle(start(queue, type="plain"), Outcome.FAIL, delay_ms=3_600_000)
    monkeypatch.setattr(queries.limits, "CHUNK", 1)

    assert "collect line No job waits at a step 0 0 0 1 0 0" in await viewer.text("/console/waits")


@pytest.mark.parametrize("is_marked", [True, False], ids=["this release", "an earlier worker"])
async def test_a_type_in_trouble_comes_first_and_links_to_one_of_its_jobs(viewer, queue, is_marked):
    add_waits(queue, 1, StepKind.APPROVAL, job_type="ask")
    ids = [end_after_a_step(queue, "collect", Outcome.FAIL, delay_ms=delay) for delay in (60_000, 90_000)]
    if not is_marked:
        assert queue.raw.hdel(queue.key("type_counts"), "steps:collect")

    page = (await viewer.get("/console/waits")).text

    assert f"collect line after refund Job {ids[1][:8]} is retrying 0 0 0 2 0 0 ask line" in words(page)
    assert f'href="/console/jobs/{ids[1]}"' in page


async def test_each_branch_has_its_own_line_and_pages_lose_none(viewer, queue, monkeypatch):
    for wait, steps in (("by air", 2), ("by sea", 3)):
        job = start(queue, type="ship")
        for number in range(steps):
            save(queue, job, f"step {number}")
        suspend(queue, job, StepKind.SIGNAL, wait)

    page = (await viewer.get("/console/waits")).text
    monkeypatch.setattr(views, "PAGE_SIZE", 1)

    assert re.findall(r'class="path">\s*<span[^>]*"(\d) steps done"', page) == ["2", "3"]
    assert "ship line 1 by sea" in await viewer.text("/console/waits?offset=1")


async def test_reindex_lists_a_type_whose_jobs_an_earlier_release_has_completed(viewer, queue):
    end_after_a_step(queue, "collect", Outcome.COMPLETE)
    assert queue.raw.hdel(queue.key("type_counts"), "steps:collect")

    queue.run(reindex_queue(queue.name))

    assert "collect line" in await viewer.text("/console/waits")


async def test_a_retrying_job_names_its_step_also_if_that_is_its_first(viewer, queue):
    job = start(queue, type="collect")
    queue.settle(job, Outcome.FAIL, delay_ms=60_000, step="book: <b>")

    assert f"collect line book: <b> Job {job.id[:8]} is retrying 0 0 0 1" in await viewer.text("/console/waits")
    assert "failed in “book: <b>”" in await viewer.text(f"/console/jobs/{job.id}")


async def test_a_held_workflow_counts_as_waiting(viewer, queue):
    suspend(queue, start(queue, type="ship", key="acme", ordered=True), StepKind.APPROVAL)
    for job_type in ("ship", "plain"):
        queue.add(type=job_type, key="acme", ordered=True)
    queue.add(type="ship", delay_ms=60_000)
    assert not queue.claim(2)

    page = (await viewer.get("/console/waits")).text

    assert re.findall(r'aria-label="Waiting: (\d+)', page) == ["1"]


@pytest.mark.parametrize("is_waiting", [True, False])
@pytest.mark.parametrize(("restart", "done"), [("continue", "2"), ("requeue", "2"), ("from step", "3")])
async def test_removed_steps_are_not_drawn(viewer, queue, restart, done, is_waiting):
    job = start(queue)
    save(queue, job, "first")
    for _ in range(2):
        save(queue, job, "removed")
        if restart == "continue":
            finish_part(queue, job)
            queue.make_due(job.id)
        else:
            first = steps_of(queue, job.id)["removed"].number if restart == "from step" else None
            queue.settle(job, Outcome.COMPLETE)
            queue.run(requeue_job(job.id, action_id=f"op-{job.fence}", from_step=first))
        job = queue.claim_one()
    for name in ("pack", "send"):
        save(queue, job, name)
    paths = ["/console/waits", f"/console/jobs/{job.id}"]
    if is_waiting:
        suspend(queue, job, StepKind.APPROVAL)
        paths.append(f"/console/waits?q=id:{job.id}")

    for path in paths:
        assert set(re.findall(r"(\d+) steps done", (await viewer.get(path)).text)) == {done}
