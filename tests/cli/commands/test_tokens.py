"""A token is replaced from the command line."""

from leaseforge_cli.api_client.client import ApiClient
from leaseforge_cli.exit_codes import ExitCode


def test_token_is_listed_replaced_and_revoked(run, api, monkeypatch):
    with ApiClient(api.url, api.token) as client:
        old = client.post("tokens", {"name": "shop", "kind": "service", "role": "producer", "queues": ["mail"]})
    assert old["id"] in run("tokens", "list", "--all").out

    replaced = run("tokens", "replace", old["id"], "--expires", "30d", "--reason", "rotation")
    assert f"leaseforge tokens revoke {old['id']}" in replaced.err
    assert run("tokens", "revoke", old["id"], "--yes").code == ExitCode.OK

    [new] = run("tokens", "list", "--json").json()["items"]
    with ApiClient(api.url, replaced.out.strip()) as client:
        caller = client.get("auth/me")
    assert (caller["username"], caller["queues"], caller["expires_at"]) == ("service:shop", ["mail"], new["expires_at"])
    assert "+29d" in run("tokens", "list").out
    monkeypatch.setenv("LEASEFORGE_TOKEN", replaced.out.strip())
    assert run("tokens", "replace", new["id"]).code == ExitCode.NOT_PERMITTED
