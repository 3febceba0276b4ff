"""Programs, pages and the latest release read the same outcomes after Redis was short of memory."""

import json
import os
import re
import subprocess
import sys

from leaseforge.core.transitions.actions.queues import pause_queue, resume_queue
from tests.faults.site import a_site
from tests.releases.add import checkout
from tests.releases.dumps import LATEST
from tests.support.leaseforge_processes import ROOT, start_worker
from tests.support.live_queue import LiveQueue
from tests.support.memory import fill_to
from tests.support.waiting import eventually_sync

TASKS = "tests.faults.memory_tasks"
EACH = 12
DECLINED = f"{TASKS}.Declined"
OUTCOMES = {
    "celery_fails": ["FAILURE", ["card", 402]],
    "celery_reports": ["PROGRESS", {"done": 3}],
    "django_fails": ["FAILED", None, 4, DECLINED],
    "django_recovers": ["SUCCESSFUL", "paid", 4, DECLINED],
    "workflow": [
        "dead",
        {"order": "a7"},
        "no funds for 42",
        ["reserve", "done", '"A7"'],
        ["double", "done", None],
        ["charge", "failed", None],
    ],
}


def read_outcomes(url, ids, env=os.environ):
    """Reads in a new process, because the module of the tasks configures Django."""
    program = [sys.executable, "-c", f"import {TASKS} as tasks; tasks.print_outcomes()", json.dumps(ids)]
    return json.loads(subprocess.check_output(program, cwd=ROOT, env={**env, "LEASEFORGE_REDIS_URL": url}, timeout=120))


def enqueue_each(queue, gate):
    """Returns the ids by the name of their task."""
    payloads = {"celery_reports": {"gate": str(gate)}, "workflow": {"order": "a7"}}
    return {
        name: queue.add(f"{TASKS}.{name}" if name.startswith("django") else name, payloads.get(name, {}))
        for name in OUTCOMES
    }


async def test_outcomes_stay_whole_at_99_and_101_percent(faulty_server, processes, tmp_path):
    """Some jobs run before Redis is full, and some at each share."""
    url, gate, ids = faulty_server(fsync="no").url, tmp_path / "gate", []
    start_worker(processes, url, TASKS, "--concurrency", str(3 * EACH + 4))
    with LiveQueue(url, "default") as queue:

        def run_jobs(share):
            def have_run():
                fill_to(queue, share)
                is_reported = all(queue.field(jobs["celery_reports"], "task_state") for jobs in ids)
                return is_reported and (queue.count("dead"), queue.count("completed")) == (3 * len(ids), 2 * len(ids))

            fill_to(queue, 0.5)
            queue.run(pause_queue(queue.name))
            ids.extend(enqueue_each(queue, gate) for _ in range(EACH))
            fill_to(queue, share)
            queue.run(resume_queue(queue.name))
            eventually_sync(have_run, within_s=90)

        queue.add(delay_ms=3_600_000)  # only a queue that exists can be paused
        run_jobs(0.5)
        before = read_outcomes(url, ids)
        async with a_site(url) as site:
            for share in (0.99, 1.01):
                run_jobs(share)
                assert await site.refused_pages("default", job_ids=(*ids[0].values(), *ids[-1].values())) == []
            page = await site.console.text(f"/console/jobs/{ids[-1]['django_fails']}")
        assert any(queue.job(jobs["celery_fails"]).has_dropped_details for jobs in ids[:EACH])
        after = read_outcomes(url, ids)
        with checkout(LATEST.commit) as (_, env):
            in_earlier_release = read_outcomes(url, ids, env)
        gate.touch()

    assert [{name: found[name] for name in OUTCOMES} for found in after] == [OUTCOMES] * len(ids)
    assert after[:EACH] == before
    for new, old in zip(after, in_earlier_release, strict=True):  # it looks for these two in the log
        assert old == new | {"celery_fails": ["FAILURE", ["('card', 402)"]], "celery_reports": ["PENDING", None]}
    assert "Some details were dropped" in page
    assert re.findall(r"Attempt (\d) of 4 failed", page) == ["1", "4"]
