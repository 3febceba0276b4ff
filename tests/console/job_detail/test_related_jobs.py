"""The panels that lead from a job to its family, and from a queue to a part of its jobs."""

import html
import re
from dataclasses import replace

from leaseforge.core.transitions.actions.jobs import cancel_call
from leaseforge.core.transitions.enqueue.calls import enqueue_jobs
from leaseforge.features.batches.producer import add_to_batch, create_batch
from leaseforge.model.job_request import Parent
from leaseforge.model.validation import new_job
from leaseforge.store.async_store import Store
from tests.console.browsing import Visitor, words


async def test_a_follow_up_shows_its_removed_parent_and_its_sibling(operator: Visitor, store: Store) -> None:
    parent = Parent(new_job("charge").id, "payments", "charge")
    job, sibling = (replace(new_job("mail"), parent=parent, root=parent.id) for _ in range(2))
    await store.run(enqueue_jobs([job, sibling]))

    page = (await operator.get(f"/console/jobs/{job.id}")).text

    assert "charge Removed from payments" in words(page)
    assert f"/console/jobs/{sibling.id}" in page


async def test_a_tag_on_the_queue_page_leads_to_its_jobs(operator: Visitor, store: Store) -> None:
    tagged, other = new_job("mail", tags=("customer:Acme EU",)), new_job("mail")
    await store.run(enqueue_jobs([tagged, other]))

    page = (await operator.get("/console/queues/default?by=Tag")).text
    [link] = re.findall(r'href="([^"]+)">customer:Acme EU<', page)
    listed = (await operator.get(html.unescape(link))).text

    assert "customer:Acme EU 50% " in words(page)
    assert '<rect width="50.0%"' in page
    assert tagged.id in listed
    assert other.id not in listed


async def test_large_batch_shows_its_open_member_first(operator, store):
    oldest, then = new_job("slow", delay_ms=60_000), new_job("report")
    await store.run(create_batch([oldest], then))
    others = [new_job("quick") for _ in range(210)]
    await store.run(add_to_batch("default", then.id, others))
    await store.run_many([cancel_call("default", job.id, action_id="one") for job in others])

    page = (await operator.get(f"/console/jobs/{then.id}")).text

    assert re.findall(r' id="related-([^"]+)"', page)[0] == oldest.id
    [link] = re.findall(r'href="([^"]+)">1 left<', page)
    assert re.findall(r'<tr id="job-([^"]+)"', (await operator.get(html.unescape(link))).text) == [oldest.id]
