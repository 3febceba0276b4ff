"""Jobs with large payloads: a reader of one must not hold up everybody else."""

import pytest

from tests.api.conftest import Client
from tests.support.event_loop import record_threads


@pytest.mark.parametrize(
    ("path", "function"),
    [
        ("/api/jobs/{id}", "leaseforge_api.jobs.schemas.shown"),
        ("/jobs/{id}", "leaseforge_api.taskforge.schemas.shown"),
    ],
)
async def test_a_large_payload_is_masked_in_a_thread(
    path: str, function: str, client: Client, admin: dict[str, str], monkeypatch: pytest.MonkeyPatch
) -> None:
    asked = {"type": "a", "payload": {"lines": ["password"] * 10_000}}
    job = (await client.post("/api/jobs", json=asked, headers=admin)).json()
    places = record_threads(monkeypatch, function)

    answer = await client.get(path.format(id=job["id"]), headers=admin)

    assert (answer.status_code, set(places)) == (200, {"thread"})


async def test_many_jobs_are_checked_in_a_thread(
    client: Client, admin: dict[str, str], monkeypatch: pytest.MonkeyPatch
) -> None:
    places = record_threads(monkeypatch, "leaseforge_api.jobs.routes.job_from")

    answer = await client.post("/api/jobs/bulk", json={"jobs": [{"type": "a"}]}, headers=admin)

    assert (answer.status_code, places) == (200, ["thread"])
