"""The list of queues and the page of one queue."""

import re
from dataclasses import replace

import pytest

from leaseforge.core.queries.queues import get_queue
from leaseforge.core.transitions.actions.jobs import cancel_job
from leaseforge.core.transitions.actions.queues import configure_queue, pause_queue
from leaseforge.core.transitions.claim.exchange import exchange_call
from leaseforge.core.transitions.enqueue.calls import enqueue_job, enqueue_jobs
from leaseforge.features.search.composition import get_composition
from leaseforge.features.search.counts import count_jobs
from leaseforge.features.statistics.history import Rate
from leaseforge.features.workers.registration import register_worker
from leaseforge.model.query import parse_query
from leaseforge.model.validation import new_job
from leaseforge.store.async_store import Store
from leaseforge_auth.access.permissions import Permission
from leaseforge_console.formatting.tables import TablePage, TableQuery
from leaseforge_console.queues import views
from leaseforge_console.web.live import find_regions
from leaseforge_control.incidents.model import Action, Incident
from leaseforge_control.live.snapshot import Snapshot
from tests.api.support import kill_job, worker_report
from tests.console import sample
from tests.console.browsing import Visitor, hidden_fields, live_regions
from tests.control.incidents.test_stalls import block_key
from tests.support.live_queue import LiveQueue

PAGE = "/console/queues/default"
SNAPSHOT = sample.snapshot(
    sample.queue("mail", ready=5, oldest_s=9.0),
    sample.queue("mail-bulk", ready=70, paused=True, oldest_s=400.0),
    sample.queue("billing", dead=3),
)


def table_of(snapshot: Snapshot, query: TableQuery) -> TablePage[views.QueueRow]:
    return views.TABLE.page([views.queue_row(info, snapshot) for info in snapshot.queues], query)


@pytest.mark.parametrize(
    ("query", "names"),
    [
        (TableQuery(), ["mail", "mail-bulk", "billing"]),
        (TableQuery(sort="-name"), ["mail-bulk", "mail", "billing"]),
        (TableQuery(sort="waiting"), ["mail-bulk", "mail", "billing"]),
        (TableQuery(sort="-waiting"), ["billing", "mail", "mail-bulk"]),
        (TableQuery(sort="oldest"), ["mail-bulk", "mail", "billing"]),
        (TableQuery(search="AIL-"), ["mail-bulk"]),
        (TableQuery(only="paused"), ["mail-bulk"]),
        (TableQuery(only="unserved"), ["mail"]),
        (TableQuery(only="dead"), ["billing"]),
        (TableQuery(search="x"), []),
        (TableQuery(only="nonsense", sort="nonsense", offset=500), ["mail", "mail-bulk", "billing"]),
    ],
)
def test_queues_are_narrowed_and_sorted(query: TableQuery, names: list[str]) -> None:
    snapshot = sample.snapshot(*SNAPSHOT.queues, sample.worker("billing"))

    assert [row.info.name for row in table_of(snapshot, query).rows] == names


def test_heads_lead_to_their_order_and_back() -> None:
    table = table_of(SNAPSHOT, TableQuery(search="m", sort="waiting"))

    assert (table.heads["waiting"].path, table.heads["waiting"].order) == ("/queues?q=m&sort=-waiting", "descending")
    assert (table.heads["name"].path, table.heads["name"].order) == ("/queues?q=m&sort=name", "")
    assert table_of(SNAPSHOT, TableQuery(sort="-waiting")).heads["waiting"].order == "ascending"
    assert [choice.value for choice in table.sorts if choice.is_selected] == ["waiting"]


def test_a_table_is_shown_a_page_at_a_time() -> None:
    snapshot = sample.snapshot(*(sample.queue(f"q{number:03}") for number in range(200)))

    first, last = (table_of(snapshot, TableQuery(offset=offset)) for offset in (0, 160))

    assert first.pager.text == "1 to 40 of 200 queues"
    assert (first.pager.previous, first.pager.next) == (None, "/queues?offset=40")
    assert (len(last.rows), last.pager.previous, last.pager.next) == (40, "/queues?offset=120", None)


@pytest.mark.parametrize("query", ["offset=-5", "offset=99999999999", "sort=%00", "only=x&q=%F0%9F%90%9D"])
async def test_nonsense_in_the_address_shows_a_list(operator: Visitor, store: Store, query: str) -> None:
    await store.run(enqueue_job(new_job("echo", {}, queue="mail")))

    for path in ("/console/queues", "/console/workers", "/console/queues/mail"):
        answer = await operator.get(f"{path}?{query}")
        assert answer.status_code == 200
    assert (await operator.get(f"/console/queues/mail?{query}&by=x&range=y")).status_code == 200


@pytest.mark.parametrize(
    ("served", "rate", "text"),
    [
        ("mail", Rate(1, 3), "5 min"),
        ("mail", Rate(0.1, 1), "11 min"),
        ("mail", Rate(3, 1), "unknown"),
        ("mail", Rate(2, 2), "steady"),
        ("mail", Rate(0, 0), "unknown"),
        ("other", Rate(1, 3), "never"),
    ],
)
def test_time_to_empty(served: str, rate: Rate, text: str) -> None:
    info = sample.queue("mail", ready=600, oldest_s=60)

    assert views.queue_row(info, sample.snapshot(info, sample.worker(served))).time_to_empty(rate) == text


@pytest.mark.parametrize(
    ("recent", "text"),
    [
        ((500, 550), "growing"),
        ((500, 550, 605), "growing"),
        ((None, 700, 650), "unknown"),
        ((605,), "unknown"),
        ((), "unknown"),
        ((0, 0, None), "unknown"),
        ((0, 0, 605), "unknown"),
        ((0, 700, 650), "unknown"),
        ((0, 300, 700), "unknown"),
    ],
)
def test_a_queue_is_growing_only_while_its_backlog_rises(recent, text):
    info = sample.queue("mail", ready=600, oldest_s=60)

    assert views.queue_row(info, sample.snapshot(info, sample.worker())).time_to_empty(Rate(3, 1), recent) == text


async def test_list_of_many_queues_stays_small(operator: Visitor, store: Store) -> None:
    await store.run(enqueue_jobs([new_job("echo", queue=f"a-queue-with-a-long-name-{n}") for n in range(60)]))

    assert len((await operator.get("/console/queues")).content) < 150_000
    assert "No queue matches" in await operator.text("/console/queues?q=nowhere")


async def test_page_names_the_customer_who_fills_the_queue(operator: Visitor, viewer: Visitor, store: Store) -> None:
    customers = ["acme"] * 24 + ["globex"] * 6
    await store.run(
        enqueue_jobs([new_job("echo", queue="mail", tags=[f"customer:{name}", "eu"]) for name in customers])
    )

    text = await operator.text("/console/queues/mail")

    assert "No worker runs this queue. 80% of the waiting jobs are from customer acme." in text
    assert "globex 20% Move to another queue" in text
    assert "Move to" not in await viewer.text("/console/queues/mail")
    fields = hidden_fields((await operator.get("/console/queues/mail")).text, "/console/operations")
    assert (await store.run(count_jobs(parse_query(fields["q"])))).total == 24
    assert 'name="to_queue"' in (await operator.post("/console/operations", fields)).text


async def test_query_of_a_slice_finds_exactly_its_jobs(store: Store) -> None:
    jobs = [
        new_job(f"type{n % 2}", queue=queue, priority=n - 1, tags=[f"customer:c{n % 3}"], created_by=f"user {n % 2}")
        for n in range(5)
        for queue in ("mail", "other")
    ]
    await store.run(enqueue_jobs(jobs))

    groups = views.slice_groups(await store.run(get_composition("mail")))
    groups = {"Type": views.type_slices(await store.run(get_queue("mail")), {"type0": 3, "type1": 2}), **groups}

    assert list(groups) == ["Type", "Customer", "Tag", "Created by", "Priority"]
    assert all(groups.values())
    for part in (part for group in groups.values() for part in group):
        assert (await store.run(count_jobs(parse_query(part.query)))).total == part.share.count, part.query


async def test_jobs_held_by_a_key_limit_show_as_waiting(viewer: Visitor, store: Store) -> None:
    await store.run(enqueue_jobs([new_job("echo", queue="mail", key="acme", key_limit=1) for _ in range(4)]))
    await store.run(exchange_call("mail", run_id="worker", number=1, lease_ms=60_000, want=4, settlements=[]))

    text = await viewer.text("/console/queues/mail")

    assert "Waiting 3 Running 1" in text
    assert "Scheduled 0" in text
    assert "Waiting for the limit per key 3 Key Held Running Actions acme 3 1 of 1" in text


async def start_first_of_two(store, **fields):
    await store.run(register_worker(worker_report("worker")))
    jobs = await store.run(enqueue_jobs([new_job("echo", key="acme", **fields) for _ in range(2)]))
    await store.run(exchange_call("default", run_id="worker", number=1, lease_ms=60_000, want=4, settlements=[]))
    return [job.id for job in jobs]


async def test_held_job_and_its_queue_link_to_the_job_in_front(viewer, store):
    first, held = await start_first_of_two(store, ordered=True)

    assert f"acme run in order. Job {first[:8]} must end first." in await viewer.text(f"/console/jobs/{held}")
    assert f'href="/console/jobs/{first}"' in (await viewer.get(f"/console/jobs/{held}")).text
    assert f'href="/console/jobs/{first}">job {first[:8]}' in (await viewer.get("/console/queues/default")).text
    assert "must end first" not in await viewer.text(f"/console/jobs/{first}")


@pytest.mark.parametrize("hold", [{"ordered": True}, {"key_limit": 1}])
async def test_run_now_is_not_offered_for_a_held_job(operator, store, hold):
    _, held = await start_first_of_two(store, **hold)

    for path in (f"/console/jobs/{held}", "/console/jobs?q=state:held", "/console/jobs?q=state:ready state:held"):
        text = await operator.text(path)
        assert ("Run now" in text, "Move…" in text) == (False, True), path
    assert 'data-states="held"' in (await operator.get("/console/jobs")).text


@pytest.mark.parametrize("path", ["/delayed", "/jobs?q=queue:default", "/jobs?q=type:echo"])
async def test_select_all_offers_run_now_only_if_a_scheduled_job_is_not_held(operator, store, path):
    async def selected_states():
        page = (await operator.get(f"/console{path}")).text
        return set(re.findall(r'data-states="([^"]*)">Select all', page)[0].split()) - {"running"}

    await start_first_of_two(store, key_limit=1)
    assert await selected_states() == {"held"}

    await store.run(enqueue_job(new_job("echo", delay_ms=60_000)))
    assert await selected_states() == {"scheduled"}


async def test_a_held_job_has_one_state_in_its_row_its_title_and_its_dialog(operator, store):
    _, held = await start_first_of_two(store, key_limit=1)

    assert "Waits for its key" in await operator.text("/console/jobs")
    assert "echo Waits for its key" in await operator.text(f"/console/jobs/{held}")
    assert "State Waits for its key" in await operator.text(f"/console/jobs/{held}/cancel")


@pytest.mark.parametrize(("hold", "can_help"), [({"ordered": True}, False), ({"key_limit": 1}, False), ({}, True)])
async def test_banner_offers_settings_only_if_they_can_help(operator, store, hold, can_help):
    await store.run(configure_queue("default", {"key_limit": 1 if can_help else 5}))
    await start_first_of_two(store, **hold)

    _, after = (await operator.text("/console/queues/default")).split("holds back 1 job. ")

    assert after.startswith("Edit settings") is can_help


@pytest.mark.parametrize(
    ("limits", "fields"),
    [({"rate": 5}, {"cost": 2700}), ({"key_rate": 5}, {"cost": 2700}), ({"rate": 99}, {"ordered": True})],
)
async def test_a_debt_or_an_order_leaves_the_time_to_empty_unknown(store, limits, fields):
    await store.run(configure_queue("default", limits))
    await start_first_of_two(store, **fields)

    row = views.QueueRow(await store.run(get_queue("default")), None, workers=1, slots=4)

    assert row.time_to_empty(Rate(enqueued=0, completed=1)) == "unknown"


async def test_overview_names_a_blocked_line_once(viewer, store, redis_url):
    await store.run(register_worker(worker_report("worker")))
    with LiveQueue(redis_url, "default") as queue:
        block_key(queue, "acme")

    text = await viewer.text("/console")

    assert "An ordered key is blocked in default" in text
    assert "Jobs wait in default" not in text


@pytest.mark.parametrize("limit", ["rate", "key_rate"])
async def test_job_and_queue_say_when_a_debt_ends(viewer, store, limit):
    await store.run(configure_queue("default", {limit: 5}))
    _, waiting = await start_first_of_two(store, cost=2700)

    job, queue = await viewer.text(f"/console/jobs/{waiting}"), await viewer.text("/console/queues/default")

    assert "Cost 2,700 units" in job
    assert re.search("Rate( per key)? 5 units/s", queue)
    assert all(re.search(r"(next job starts|Next start) in \d min", text) for text in (job, queue))


async def test_queue_names_the_job_that_caused_its_debt_and_how_to_forgive_it(operator, store):
    await store.run(register_worker(worker_report("worker")))
    await store.run(configure_queue("default", {"rate": 2.5}))
    first, second = await start_first_of_two(store, cost=2700)
    forgive = "Forgive debt…"

    assert f"in debt, because echo {first[:8]} cost 2,700 units. {forgive}" in await operator.text(PAGE)
    assert "Waits for the rate limit" in await operator.text("/console/jobs")
    seen = await operator.seen(f"{PAGE}/settings")
    assert "forgives" not in await operator.text(f"{PAGE}/settings/review?rate=3&seen={seen}")
    assert "This forgives the debt" in await operator.text(f"{PAGE}/settings/review?rate=&seen={seen}")

    await store.run(cancel_job(second, action_id="one"))
    assert (await operator.text(PAGE)).count(forgive) == 1, "the debt stays although no job waits"

    await store.run(enqueue_job(new_job("echo")))
    assert "The next job would wait 1" in await operator.text(f"{PAGE}/forgive")
    await operator.post(f"{PAGE}/forgive")
    assert "There is no debt" in await operator.text(f"{PAGE}/forgive")
    assert "debt" not in await operator.text(PAGE)
    assert "rate limit" not in await operator.text("/console/jobs")


@pytest.mark.parametrize(("cost", "is_in_debt"), [(2700, True), (None, False)])
async def test_queue_offers_to_forgive_the_debt_of_a_key(operator, viewer, store, cost, is_in_debt):
    await store.run(configure_queue("default", {"key_rate": 0.01}))
    await start_first_of_two(store, cost=cost)

    assert ("Forgive debt…" in await operator.text(PAGE)) is is_in_debt
    assert "Forgive" not in await viewer.text(PAGE)


async def test_operator_forgives_the_debt_of_a_key(operator, store):
    await store.run(configure_queue("default", {"key_rate": 0.01}))
    await start_first_of_two(store, cost=2700)

    assert "The next job would wait 3 d" in await operator.text(f"{PAGE}/forgive?key=acme")
    await operator.post(f"{PAGE}/forgive", {"key": "acme"})

    assert "Next start in 1 min" in await operator.text(PAGE)


@pytest.mark.parametrize(("ready", "counts"), [(215, [200, 10, 5]), (203, [189, 9, 5]), (1, [1, 0, 0])])
def test_types_add_up_to_the_waiting_jobs_although_they_are_read_later(ready, counts):
    slices = views.type_slices(sample.queue(ready=ready), {"rare": 5, "common": 200, "other": 10})

    assert [each.share.count for each in slices] == counts


async def test_types_follow_the_queue_and_name_the_jobs_that_they_leave_out(viewer, store):
    await store.run(enqueue_jobs([new_job("echo", key=key) for key in ("a", "a", "b")]))
    await store.run(pause_queue("default", key="b"))

    regions = live_regions((await viewer.get(PAGE)).text)

    assert "Waiting 3" in regions["queue-summary"]
    assert regions["composition"].endswith("echo 2 Not listed: 1 held for their key")


def test_queue_with_a_critical_incident_comes_before_a_larger_backlog():
    snapshot = sample.snapshot(sample.queue("hooks", ready=488, oldest_s=60), sample.queue("pay"), sample.worker())
    incident = Incident("eviction", "", "", Action("", "/", Permission.SYSTEM_READ), queue="pay", is_critical=True)

    rows = table_of(replace(snapshot, incidents=(incident,)), TableQuery()).rows

    assert [row.info.name for row in rows] == ["pay", "hooks"]


async def test_job_that_is_passed_over_shows_beside_the_diagnosis(viewer, store, monkeypatch):
    job = await store.run(enqueue_job(new_job("echo")))
    action = Action("", "/", Permission.QUEUES_READ)
    incident = Incident("queue_behind", "Passed over", "Newer jobs.", action, queue="default", passed_over_job=job.id)
    monkeypatch.setattr("leaseforge_control.incidents.rules.find_incidents", lambda *_: (incident,))

    assert "No worker runs this queue Passed over" in await viewer.text("/console/queues")
    assert "A job is passed over. Newer jobs. Open job" in await viewer.text("/console/queues/default")


async def test_row_of_a_new_queue_draws_its_backlog_and_offers_pause_outside_the_menu(operator, viewer, store):
    await store.run(enqueue_job(new_job("echo")))

    row, _, menu = find_regions((await operator.get("/console/queues")).text)["queues"].partition("<details")

    assert 'class="area"' in row
    assert ("Pause…" in row, "Purge" in menu) == (True, True)
    assert "Pause…" not in await viewer.text("/console/queues")


def test_jobs_claimed_ahead_count_as_waiting() -> None:
    worker = sample.worker("mail", "bills", running_count=16, running_by_queue={"mail": 12, "bills": 4})
    snapshot = sample.snapshot(sample.queue("mail", running=400), sample.queue("bills", running=396), worker)

    rows = table_of(snapshot, TableQuery()).rows

    assert [(row.info.waiting, row.info.size, row.slots) for row in rows] == [(392, 396, 16), (388, 400, 16)]


async def test_queue_with_an_incident_does_not_run_normally(viewer: Visitor, store: Store) -> None:
    await kill_job(store, "billing")

    text = await viewer.text("/console/queues")

    assert "Needs attention billing echo failed" in text
    assert "No incident" not in text
    assert "echo failed. New error in billing. ValueError: no such address See errors" in await viewer.text(
        "/console/queues/billing"
    )
