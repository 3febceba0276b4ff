"""The options for expiry and debounce over HTTP."""

import pytest

from leaseforge_auth.access.permissions import Role

BURST = {"type": "reindex", "unique_key": "shop:1", "debounce_seconds": 60}


@pytest.fixture
def headers(bearer):
    return bearer(Role.OPERATOR)


@pytest.mark.parametrize(
    "options", [{"expires_seconds": 60, "delay_seconds": 5}, {"expires_at": "2100-01-01T00:00:00Z"}]
)
async def test_response_has_the_stored_time_to_expire(client, headers, options):
    created = (await client.post("/api/jobs", json={"type": "code", **options}, headers=headers)).json()

    stored = (await client.get(f"/api/jobs/{created['id']}", headers=headers)).json()

    assert created["expires_at"] == stored["expires_at"] is not None


async def test_second_request_gets_the_first_job_with_its_own_payload(client, headers):
    first, second = [await client.post("/api/jobs", json=BURST | {"payload": n}, headers=headers) for n in (1, 2)]

    assert (first.json()["status"], second.status_code) == ("scheduled", 200)
    assert (second.json()["id"], second.json()["payload"]) == (first.json()["id"], 2)


@pytest.mark.parametrize(
    ("options", "field"),
    [
        ({"unique_key": None}, "debounce_seconds"),
        ({"expires_seconds": 1, "expires_at": "2100-01-01T00:00:00Z"}, "expires_at"),
    ],
)
async def test_invalid_options_are_refused_by_name(client, headers, options, field):
    response = await client.post("/api/jobs", json=BURST | options, headers=headers)

    assert (response.status_code, [error["field"] for error in response.json()["errors"]]) == (400, [field])
