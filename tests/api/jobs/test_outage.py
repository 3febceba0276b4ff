"""The response to an enqueue while Redis is not available."""

from unittest.mock import AsyncMock

import pytest

from leaseforge.model import errors
from leaseforge_control.jobs.enqueuer import Enqueuer


@pytest.mark.parametrize("error", [errors.StoreUnavailable, errors.StoreReadOnly, errors.ReplicasUnavailable])
async def test_outage_does_not_call_every_repeat_safe(client, admin, monkeypatch, error):
    monkeypatch.setattr(Enqueuer, "enqueue", AsyncMock(side_effect=error("away")))

    answer = await client.post("/api/jobs", json={"type": "echo"}, headers=admin)

    assert answer.status_code == 503
    assert "may be stored. An enqueue is safe to repeat only if both requests have the same Idem" in answer.text
