"""The overview page, the bell and the counts in the sidebar."""

import re
from dataclasses import replace
from html import unescape
from unittest.mock import Mock

import pytest

from leaseforge.core.queries.error_groups import list_error_groups
from leaseforge.core.queries.queues import PausedKey
from leaseforge.core.transitions.actions.queues import pause_queue
from leaseforge.core.transitions.enqueue.calls import enqueue_job
from leaseforge.features.statistics.history import WEEK_S
from leaseforge.model.validation import new_job
from leaseforge.store.async_store import Store
from leaseforge_console.overview import attention, views
from leaseforge_console.queues.views import queue_row
from leaseforge_console.web.layout import visible_incidents
from leaseforge_control.incidents import rules
from leaseforge_control.incidents.model import Signals
from leaseforge_control.incidents.store import list_open
from tests.api.support import evaluate_incidents, expire_jobs, kill_job, report_worker
from tests.console import sample
from tests.console.browsing import Visitor, live_regions, words
from tests.support.raw_client import raw_client


async def test_empty_installation_explains_how_to_enqueue(viewer: Visitor) -> None:
    page = words((await viewer.get("/console?seconds=-1&offset=-9")).text)

    assert "No jobs yet" in page
    assert "welcome.enqueue(" in page


async def test_new_error_is_shown_everywhere_and_only_operators_can_retry(
    operator: Visitor, viewer: Visitor, store: Store
) -> None:
    await kill_job(store, "billing")
    await report_worker(store, "one")
    [group] = (await store.run(list_error_groups())).items

    html = (await operator.get("/console")).text
    regions = live_regions(html)
    read_only = (await viewer.get("/console")).text

    assert "New error in billing. ValueError: no such address 1 dead job" in words(regions["incidents"])
    assert " failed" in words(regions["bell"])
    assert "Dead letters 1 new" in words(regions["sidebar"])
    assert "Dead 1 Workers 1 4 slots" in words(regions["totals"])
    assert f"queue:billing state:dead group:{group.key}" in html
    assert "Retry…" not in read_only
    assert "See errors" in read_only


async def test_incidents_are_paged(viewer: Visitor, store: Store, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(rules, "NO_WORKER_S", 0)
    for number in range(12):
        await store.run(enqueue_job(new_job("echo", queue=f"q{number}")))

    first, second = [live_regions((await viewer.get(f"/console?offset={offset}")).text) for offset in (0, 10)]

    assert [page["incidents"].count("No worker runs q") for page in (first, second)] == [10, 2]
    assert "Jobs wait in" not in first["incidents"] + second["incidents"]


def test_errors_are_hidden_from_users_who_may_not_read_failed_jobs() -> None:
    snapshot = sample.snapshot(sample.queue(ready=1, oldest_s=99))
    incidents = rules.find_incidents(snapshot, Signals(error_groups=[sample.error_group()]))

    visible = visible_incidents(replace(snapshot, incidents=incidents), Mock(can=lambda name: name != "dlq:read"))

    assert [incident.kind for incident in visible] == ["no_worker"]


def test_queues_that_cannot_run_come_first_and_healthy_ones_are_left_out() -> None:
    waits = {"healthy": 1, "slow": 50, "slower": 90, "unserved": 2}
    queues = [sample.queue(name, ready=5, oldest_s=seconds) for name, seconds in waits.items()]

    stuck = attention.find_stuck_queues(sample.snapshot(*queues, sample.worker("healthy", "slow", "slower")))

    assert [queue.name for queue, _ in stuck] == ["unserved", "slower", "slow"]


@pytest.mark.parametrize(("steps", "totals"), [(6, ["60", "0", "0", "120"]), (13, ["130", "0", "0"])])
def test_last_week_is_drawn_only_if_it_covers_the_range(steps: int, totals: list[str]) -> None:
    last_week = sample.throughput(240, step_s=3600, until_s=WEEK_S)

    chart = views.finished_chart(sample.throughput(*[10] * steps, step_s=300), last_week, [])

    assert [value for _, _, value in chart.legend] == [f"{total} in total" for total in totals]


@pytest.mark.parametrize(("completed", "failed", "dead"), [(3, 0, 0), (30, 0, 0), (3, 0, 1), (3, 49, 24)])
def test_each_number_of_the_legend_is_the_sum_of_its_bars(completed: int, failed: int, dead: int) -> None:
    throughput = sample.throughput(10, 10, completed, step_s=300)
    last = replace(throughput.points[2], failed=failed, dead=dead)

    chart = views.finished_chart(replace(throughput, points=(*throughput.points[:2], last)), sample.throughput(0), [])

    jobs_per_unit = int(chart.y_labels[-1]) / 100
    heights = [sum(map(float, re.findall(r"v-([\d.]+)", path))) for _, path in chart.drawing.paths]
    drawn = [round(height * jobs_per_unit) for height in heights]
    assert drawn == [20 + completed, max(failed - dead, 0), dead]
    assert [value for _, _, value in chart.legend] == [f"{count} in total" for count in drawn]


def test_unknown_type_links_to_its_jobs() -> None:
    snapshot = sample.snapshot(sample.queue("mail", ready=3), sample.worker("mail"))

    [incident] = rules.find_incidents(snapshot, Signals(waiting_types={"mail": {"resize": 3}}))

    assert incident.action.path == "/jobs?q=queue%3Amail+type%3Aresize+state%3Aready+state%3Aheld"


def test_one_list_has_each_problem_once_and_trouble_first():
    forgotten = PausedKey("acme", 9, None, "ada", sample.ago(2 * 86_400))
    snapshot = sample.snapshot(
        sample.queue("billing", ready=5, oldest_s=90),
        sample.queue("mail", ready=5, oldest_s=30, paused=True),
        sample.queue("mail.bulk", ready=5, oldest_s=90),
        replace(
            sample.queue("mail.news", scheduled=9),
            held=9,
            paused_keys=(forgotten, replace(forgotten, key="bolt", held=0, reason="Audit")),
        ),
        sample.queue("pdf", ready=5, oldest_s=30),
    )
    snapshot = replace(snapshot, incidents=rules.find_incidents(snapshot, Signals()))
    identity = Mock(can=lambda _: True)

    items = attention.list_items(snapshot, {"billing": 39, "mail": 1}, identity)

    assert [item.incident.title for item in items] == [
        "No worker runs billing",
        "No worker runs mail.bulk",
        "A key is still paused in mail.news",
        "Jobs wait in pdf",
        "mail is paused",
        "bolt is paused in mail.news",
        "39 jobs wait for approval in billing",
        "1 job waits for approval in mail",
    ]
    assert [incident.queue for incident in visible_incidents(snapshot, identity)] == [
        "billing",
        "mail.bulk",
        "mail.news",
    ]


@pytest.mark.parametrize(("held", "titles"), [(1, []), (100, ["Jobs wait in mail"])])
def test_a_few_held_jobs_need_no_attention(held, titles):
    snapshot = sample.snapshot(replace(sample.queue("mail", scheduled=held), held=held), sample.worker("mail"))

    assert [item.incident.title for item in attention.list_items(snapshot, {}, Mock())] == titles
    assert queue_row(snapshot.queues[0], snapshot).needs_a_look is bool(titles)


async def test_the_list_has_as_many_incidents_as_the_bell_and_counts_its_other_rows_apart(viewer, store):
    await kill_job(store, "billing")
    await store.run(enqueue_job(new_job("echo", queue="mail")))

    page = (await viewer.get("/console")).text

    [bell] = re.findall(r'aria-label="(\d+) open incident', page)
    assert re.search(rf"Needs attention {bell} incidents?, 1 notice .*Jobs wait in mail", words(page))
    assert len(re.findall(r'class="incident (?:failed|warn)"', page)) == int(bell)


async def test_expired_jobs_are_still_counted_after_they_are_marked_as_known(operator, store, redis_url):
    with raw_client(redis_url) as raw:
        await expire_jobs(store, raw, "sms", 25)
    await evaluate_incidents(store)
    [record] = [record for record in await store.run(list_open()) if record.incident.queue]

    overview, queues = await operator.text("/console"), await operator.text("/console/queues")
    queue = await operator.text("/console/queues/sms")
    await operator.post(f"/console/incidents/{record.id}/mute", length="known")

    assert "Most echo jobs expire 25 of 25 did not start or retry in time in sms." in overview
    assert "Needs attention sms 25 jobs expired in the last hour" in queues
    assert "Failed attempts \N{EN DASH} last 5 min" in queue
    assert "Expired 25 last hour" in queue
    assert "Expired 25" in queue.partition("Throughput")[2]
    assert "Most echo jobs expire" not in await operator.text("/console")
    assert "No incident sms 25 jobs expired in the last hour" in await operator.text("/console/queues")
    assert "Marked as known by operator. Known" in await operator.text("/console/incidents")


async def test_queues_that_were_paused_together_share_a_row(operator, store):
    for queue, reason in (("mail", "upgrade"), ("pay", "upgrade"), ("sms", "upgrade"), ("exports", "legal hold")):
        await store.run(enqueue_job(new_job("echo", queue=queue)))
        await store.run(pause_queue(queue, user="lena", reason=reason))

    page = (await operator.get("/console")).text

    assert re.findall(r"(\w+ is|\d queues are) paused", words(page)) == ["3 queues are", "exports is"]
    [dialog] = re.findall(r'href="(/console/selected-queues[^"]+)', page)
    assert "upgrade" in await operator.text(unescape(dialog))


def test_a_chart_covers_its_range_and_marks_the_unfinished_step():
    chart = views.finished_chart(sample.throughput(*[10] * 35, 1, step_s=300), sample.throughput(), [])

    assert (chart.drawing.width, chart.span_s, chart.is_unfinished) == (36, 3 * 3600, True)


def test_an_hour_has_a_bar_for_each_minute_and_keeps_its_total():
    chart = views.finished_chart(sample.throughput(*[1] * 360), sample.throughput(), [])

    assert (chart.per_step, chart.legend[0][2]) == ("per minute", "360 in total")
