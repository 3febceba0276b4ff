"""A count that appears on several pages is the same on all of them."""

import re
from collections import defaultdict

import pytest

from leaseforge.core.transitions.actions.jobs import delete_job
from leaseforge.core.transitions.actions.queues import pause_queue
from leaseforge.core.transitions.enqueue.calls import enqueue_jobs
from leaseforge.model.validation import new_job
from tests.api.support import expire_jobs
from tests.console.browsing import live_regions, words
from tests.console.furnished import furnish
from tests.support.live_queue import LiveQueue
from tests.support.raw_client import raw_client

N = r"(\d[\d,]*)"
STATES = ("waiting", "running", "scheduled", "retrying", "dead")
PLACES = {
    "": {
        "totals": {name: rf"{name.capitalize()} {N}" for name in (*STATES, "workers")},
        "incidents": {
            "held": rf"{N} jobs held",
            "expired": rf"{N} expired in an hour",
            "approvals": rf"{N} job waits for",
        },
    },
    "/jobs": {"": {name: rf"{name.capitalize()} {N}" for name in STATES}},
    "/jobs?q=state:ready+state:held": {"": {"waiting": rf"{N} jobs"}},
    "/jobs?q=state:held": {"": {"held": rf"{N} jobs"}},
    "/jobs?q=state:expired": {"": {"expired": rf"{N} jobs"}},
    "/jobs?q=state:approval": {"": {"approvals": rf"{N} job\b"}},
    "/queues": {"": {"held": rf"holds back {N}", "expired": rf"{N} jobs expired"}},
    "/queues/mail": {"held-keys": {"held": rf"Audit {N}"}, "queue-summary": {"expired": rf"Expired {N}"}},
    "/queues/mail/resume?key=acme": {"": {"held": rf"{N} held jobs"}},
    "/queues/approval": {"": {"approvals": rf"{N} for approval"}},
    "/leases": {"": {"running": rf"{N} running job"}},
    "/delayed": {"": {"delayed": rf"All delayed {N}", "scheduled": rf"Scheduled {N}", "held": rf"Held {N}"}},
    "/delayed?tab=held": {"jobs": {"held": rf"{N} jobs"}},
    "/workers": {"summary": {"workers": rf"{N} online"}},
}
"""For each page and live region ("" is all of the page's own text), where each count stands."""
SIDEBAR = {"running": rf"Leases {N}", "delayed": rf"Delayed {N}", "dead": rf"Dead letters {N}"}
OTHER_PAGES = (
    "/failed",
    "/waits",
    "/schedules",
    "/operations",
    "/incidents",
    "/metrics",
    "/system",
    "/alerts",
    "/audit",
    "/users",
)


def read_counts(text, patterns):
    for name, pattern in patterns.items():
        found = re.search(pattern, text)
        assert found, f"no {pattern} in: {text}"
        yield name, int(found[1].replace(",", ""))


@pytest.mark.slow
async def test_each_count_is_the_same_on_all_pages(admin, store, redis_url):
    await furnish(store)
    with raw_client(redis_url) as raw:
        await expire_jobs(store, raw, "mail", 21)
    await store.run(enqueue_jobs([new_job("echo", queue="mail", key="acme") for _ in range(17)]))
    await store.run(pause_queue("mail", key="acme", reason="Audit"))
    seen, sums = defaultdict(dict), defaultdict(int)

    for path in (*PLACES, *OTHER_PAGES):
        html = (await admin.get(f"/console{path}")).text
        texts = live_regions(html) | {"": words(html.partition("<main")[2].partition("</main>")[0])}
        places = PLACES.get(path, {}) | ({} if "/resume" in path else {"sidebar": SIDEBAR})
        for region, patterns in places.items():
            for name, count in read_counts(texts[region], patterns):
                seen[name][path, region] = count
    for queue in re.findall(r'<tr id="queue-([^"]+)"', (await admin.get("/console/queues")).text):
        regions = live_regions((await admin.get(f"/console/queues/{queue}")).text)
        table = regions["queue-summary"] + regions["queue-details"].rpartition("State Jobs")[2]
        counts = dict(read_counts(table, {name: rf"{name.capitalize()} {N}" for name in STATES}))
        for name, count in counts.items():
            sums[name] += count
    for name, count in (sums | {"delayed": sums["scheduled"] + sums["retrying"]}).items():
        seen[name]["sum of the queues"] = count

    assert {name: places for name, places in seen.items() if len(set(places.values())) > 1 or len(places) < 2} == {}
    assert [seen[name]["", region] for name, region in (("waiting", "totals"), ("held", "incidents"))] == [21, 17]


TROUBLE = {
    "": r"Waiting 16 .*Scheduled 14 .*Dead 2\b",
    "/jobs": r"Waiting 16 .*Scheduled 14 .*Dead 2\b",
    "/jobs?q=type:work": r"Waiting 16 .*Scheduled 14 .*Dead 2\b",
    "/jobs?q=state:waiting": r"Waiting 16 .* 16 jobs",
    "/jobs?q=state:waiting+type:work": r"Waiting 16 .* 16 jobs",
    "/jobs?q=state:waiting+queue:mail": r"Waiting 9 .* 9 jobs",
    "/jobs?q=state:held": r" 6 jobs",
    "/jobs?q=state:scheduled": r"Scheduled 14 .* 20 jobs, including 6 ",
    "/jobs?q=state:deleted": r" 5 jobs",
    "/queues": r"mail No worker runs this queue.* 9 .*reports .*Paused.* 7 ",
    "/queues/mail": r"Waiting 9 .*Dead 2 .*Audit 6 .*Scheduled 14 .*Deleted 5",
    "/queues/reports": r"Waiting 7 ",
    "/delayed": r"All delayed 14 Scheduled 14 .*Held 6 No worker runs mail.* 4 delayed jobs overdue",
    "/delayed?q=type:work": r"All delayed 14 Scheduled 14 .*Held 6",
    "/failed": r"Broken.* 2 ",
    "/workers": r"9 jobs are waiting. 4 jobs are overdue",
}


@pytest.mark.slow
async def test_pages_agree_on_held_paused_overdue_and_deleted_jobs(admin, app, redis_url, subtests):
    with LiveQueue(redis_url, "mail") as mail, LiveQueue(redis_url, "reports") as reports:
        for _ in range(2):
            mail.kill(mail.add())
        mail.add_many(6, key="acme")
        mail.run(pause_queue("mail", key="acme", reason="Audit"))
        mail.add_many(3)
        mail.add_many(10, delay_ms=86_400_000)
        for job_id in mail.add_many(4, key="globex", delay_ms=60_000):
            mail.raw.zincrby(mail.key("scheduled"), -180_000, job_id)
        for job_id in mail.add_many(5):
            mail.run(delete_job(job_id))
        reports.add_many(7)
        reports.run(pause_queue("reports"))
    app.state.live.refresh()

    for path, pattern in TROUBLE.items():
        with subtests.test(path):
            html = (await admin.get(f"/console{path}")).text
            assert re.search(pattern, text := words(html.partition("<main")[2].partition("</main>")[0])), text
            assert re.search("Delayed 14 .*Dead letters 2", live_regions(html)["sidebar"])
