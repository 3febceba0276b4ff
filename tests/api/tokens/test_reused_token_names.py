"""The name of a revoked or expired service token passes on only in a rotation, or on request."""

import pytest

from leaseforge_auth import keys
from leaseforge_auth.access.permissions import Role
from tests.api.tokens.test_tokens import SHOP, make, shown
from tests.api.users.test_reused_names import RESULT, add_ada, run_job

MINUTE_MS, DAY_MS = 60_000, 86_400_000


async def end_token(client, admin, redis_client, token, end, ms_ago):
    if end == "revoked":
        await client.delete(f"/api/tokens/{token['id']}", headers=admin)
    else:
        redis_client.delete(keys.api_token(token["id"]))
    token_id, owner, ends_at = redis_client.hget(keys.SERVICE_ENDS, "shop").decode().split()
    lifetime_ms = 0 if end == "revoked" else 90 * DAY_MS
    if ends_at != "0":
        redis_client.hset(keys.SERVICE_ENDS, "shop", f"{token_id} {owner} {int(ends_at) - lifetime_ms - ms_ago}")


@pytest.mark.parametrize("end", ["revoked", "expired"])
@pytest.mark.parametrize(
    ("is_creator", "ms_ago", "is_rotation"),
    [(True, 29 * DAY_MS, True), (True, 31 * DAY_MS, False), (False, 0, True), (False, 61 * MINUTE_MS, False)],
)
async def test_name_passes_on_in_a_rotation_or_on_request(
    client, store, admin, redis_client, end, is_creator, ms_ago, is_rotation
):
    old = await make(client, admin, **SHOP)
    job = (await client.post("/api/jobs", json={"type": "page", "queue": "mail"}, headers=shown(old))).json()
    await end_token(client, admin, redis_client, old, end, ms_ago)
    caller = admin if is_creator else await add_ada(client, store, Role.ADMIN)

    answer = await client.post("/api/tokens", json=SHOP, headers=caller)

    assert answer.status_code == (201 if is_rotation else 409)
    if not is_rotation:
        assert f'"replaces": "{old["id"]}"' in answer.json()["detail"]
        answer = await client.post("/api/tokens", json=SHOP | {"replaces": old["id"]}, headers=caller)
    assert (await client.get(f"/api/jobs/{job['id']}", headers=shown(answer.json()))).status_code == 200


async def test_id_of_an_earlier_token_is_refused_with_the_right_id(client, admin):
    first = await make(client, admin, **SHOP)
    last = await make(client, admin, **SHOP, replaces=first["id"])
    for token in (first, last):
        await client.delete(f"/api/tokens/{token['id']}", headers=admin)

    answer = await client.post("/api/tokens", json=SHOP | {"replaces": first["id"]}, headers=admin)

    assert answer.status_code == 409
    assert f'"replaces": "{last["id"]}"' in answer.json()["detail"]


@pytest.mark.parametrize(
    ("replacement_ttl_s", "is_revoked", "days_ago", "status"), [(60, False, 1, 201), (None, True, 31, 409)]
)
async def test_name_ends_with_the_token_that_works_longest(
    client, admin, redis_client, replacement_ttl_s, is_revoked, days_ago, status
):
    old = await make(client, admin, **SHOP)
    replacement = await make(client, admin, **SHOP, replaces=old["id"], expires_in_seconds=replacement_ttl_s)
    if is_revoked:
        await client.delete(f"/api/tokens/{replacement['id']}", headers=admin)
    redis_client.delete(keys.api_token(replacement["id"]))
    await end_token(client, admin, redis_client, old, "expired", days_ago * DAY_MS)

    assert (await client.post("/api/tokens", json=SHOP, headers=admin)).status_code == status


async def test_token_without_a_stored_end_is_rotated_after_its_expiry(client, store, admin, redis_client):
    shop = {"name": "shop", "kind": "service", "role": "producer"}
    old = await make(client, admin, **shop)
    job_id = await run_job(client, store, shown(old))
    redis_client.delete(keys.api_token(old["id"]), keys.SERVICE_ENDS)

    new = await make(client, admin, **shop)

    assert (await client.get(f"/api/jobs/{job_id}", headers=shown(new))).json()["result"] == RESULT
