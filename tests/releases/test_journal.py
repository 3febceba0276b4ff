"""The journal's rows of every release stay readable."""

import json
from datetime import UTC, datetime

import pytest

from leaseforge import AsyncClient
from leaseforge.features.journal.history import JobHistory
from leaseforge.features.journal.migrate import migrate
from leaseforge.features.journal.reconcile import reconcile
from tests.engine.features.journal.conftest import empty_dsn  # noqa: F401
from tests.releases.dumps import RELEASES

ENDED = ("completed", "dead", "cancelled")


@pytest.mark.parametrize("release", [each for each in RELEASES if each.journal], ids=lambda release: release.commit)
async def test_old_rows_restore_unfinished_jobs_and_show_ended_ones(release, empty_dsn, store, redis_url):  # noqa: F811
    rows = [row for row in release.journal["rows"]["leaseforge.jobs"] if row["state"] != "removed"]
    jobs = [release.facts["responses"][f"/api/jobs/{row['id']}"] for row in rows]
    restores_dead_jobs = "leaseforge.dead_jobs" in release.journal["rows"]
    only_in_history = ("completed", "cancelled") if restores_dead_jobs else ENDED
    await release.load_journal(empty_dsn)

    await migrate(empty_dsn)
    await reconcile(store, empty_dsn)

    history = JobHistory(store, empty_dsn)
    async with AsyncClient(redis_url) as client, history.running():
        for old in jobs:
            job = await (history.get_job(old["id"]) if old["status"] in only_in_history else client.job(old["id"]))
            is_due = old["status"] in ("scheduled", "retrying") and job.state == "ready"
            is_held = old.get("waits_for") == "key"  # the next claim holds it again
            assert not is_due or is_held or datetime.fromisoformat(old["due_at"]) <= datetime.now(UTC)
            state = "ready" if is_due or old["status"] == "running" else old["status"]
            assert (job.queue, job.type, job.state, list(job.tags)) == (old["queue"], old["type"], state, old["tags"])
            if "payload" in old:
                assert json.loads(job.payload) == old["payload"]
            if old.get("result") is not None:
                assert json.loads(job.result) == old["result"]
    assert {job["status"] for job in jobs} >= {"scheduled", "ready", "retrying", *ENDED}
