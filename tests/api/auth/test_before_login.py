"""What anyone may send without a login is small, has one spelling, and keeps passwords off plain http."""

import pytest

from tests.api.conftest import PASSWORD, Client


async def test_a_query_that_takes_long_to_parse_is_refused(client: Client) -> None:
    names = "&".join(f"n{number}=1" for number in range(8_000))

    answer = await client.get(f"/api/auth/oidc/callback?{names}")

    assert answer.status_code == 414
    assert "8,192 bytes" in answer.json()["detail"]


@pytest.mark.parametrize(
    ("path", "headers"),
    [
        ("/console/login", {"Content-Type": "application/x-www-form-urlencoded", "Origin": "http://127.0.0.1"}),
        ("/api/auth/login", {"Content-Type": "application/json"}),
        ("/api/auth/oidc/exchange", {"Content-Type": "application/json"}),
    ],
)
async def test_a_large_body_is_refused_before_it_is_parsed(path: str, headers: dict[str, str], client: Client) -> None:
    answer = await client.post(path, content=b"a=1&" * 5_000, headers=headers)

    assert answer.status_code == 413


@pytest.mark.parametrize("path", ["//metrics", "/%2Fmetrics", "//health", "/api//queues", "/console//queues"])
async def test_a_path_has_one_spelling(path: str, client: Client) -> None:
    assert (await client.get(f"http://127.0.0.1{path}", follow_redirects=False)).status_code == 404


async def test_passwords_are_refused_over_plain_http_from_another_machine(client: Client) -> None:
    login = {"username": "admin", "password": PASSWORD}

    answer = await client.post("/api/auth/login", json=login, headers={"Host": "jobs.example.com"})

    assert answer.status_code == 403
    assert answer.json()["type"] == "urn:leaseforge:problem:https-required"
    assert "LEASEFORGE_WEB_URL" in answer.json()["detail"]
