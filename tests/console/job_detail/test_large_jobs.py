"""Jobs with large payloads: a reader of one must not hold up everybody else."""

import pytest

from leaseforge.store.async_store import Store
from tests.console.browsing import Visitor
from tests.console.job_detail.test_reveal import completed
from tests.support.event_loop import record_threads


@pytest.mark.parametrize(
    ("path", "function"),
    [
        ("/console/jobs/{id}", "leaseforge_console.formatting.payloads.show"),
        ("/console/jobs/{id}/payload", "leaseforge_console.job_detail.routes.as_file"),
        ("/console/export/jobs.csv?payloads=true", "leaseforge_console.jobs.export_file.shown"),
    ],
)
async def test_a_large_payload_is_masked_in_a_thread(
    path: str, function: str, operator: Visitor, store: Store, monkeypatch: pytest.MonkeyPatch
) -> None:
    job_id = await completed(store, {"lines": ["password"] * 10_000})
    places = record_threads(monkeypatch, function)

    answer = await operator.get(path.format(id=job_id))

    assert (answer.status_code, set(places)) == (200, {"thread"})
