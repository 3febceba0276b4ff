"""The scripts of accounts and sessions: their headers match the calls, and a full Redis does not lock anybody out."""

from datetime import UTC, datetime
from typing import Any

import pytest

from leaseforge.store.async_store import Store
from leaseforge.store.call import Call
from leaseforge_auth.access.permissions import Role
from leaseforge_auth.accounts.saved_views import (
    SavedView,
    delete_view_call,
    list_views_call,
    rename_view_call,
    save_view_call,
)
from leaseforge_auth.accounts.store import (
    Account,
    account_info,
    change_account,
    count_accounts,
    create_account,
    declare_account,
    delete_account,
    find_username,
    list_accounts,
    note_login,
    read_account,
    read_token,
    revoke_token,
    set_time_zone,
)
from leaseforge_auth.accounts.throttle import LoginThrottle, _counter_keys
from leaseforge_auth.audit.chain import Head
from leaseforge_auth.audit.entries import Step
from leaseforge_auth.audit.store import LinkedEntry, append_entry, read_chain_state, read_newest_entries, trim_entries
from leaseforge_auth.oidc.claims import Person
from leaseforge_auth.oidc.logout_tokens import LogoutToken
from leaseforge_auth.oidc.return_url import ReturnUrl
from leaseforge_auth.oidc.store import (
    PendingLogin,
    begin_login,
    log_out,
    sign_in,
    spend_code,
    store_code,
    store_provider_session,
    take_login,
)
from leaseforge_auth.scripts import SCRIPTS
from leaseforge_auth.sessions.store import (
    close_session,
    list_sessions,
    open_session,
    read_session,
    revoke_session,
    sessions_valid,
)
from leaseforge_auth.tokens.api_tokens import (
    TokenKind,
    _create,
    _list,
    _read,
    _read_ended,
    _revoke,
    _show,
    list_expiring_tokens,
    read_service_names,
)
from tests.support.raw_client import raw_client

CALLS: list[Call[Any]] = [
    read_account("ada"),
    count_accounts(),
    declare_account("ada", password_hash="x", roles=[Role.VIEWER]),
    read_token("ada", "jti"),
    revoke_token("jti", ttl_ms=1000),
    create_account("ada", password_hash="x", roles=[Role.VIEWER], origin="api"),
    change_account("ada", disabled=True),
    delete_account("ada"),
    list_accounts(offset=0, count=1),
    account_info("ada"),
    note_login("ada"),
    set_time_zone("ada", "Europe/Berlin"),
    list_views_call("ada"),
    save_view_call("ada", SavedView("0", "jobs", "mine", "queue=mail")),
    rename_view_call("ada", "0", "ours"),
    delete_view_call("ada", "0"),
    open_session("id", username="ada", epoch=1, idle_ms=1000),
    read_session("id", idle_ms=1000, absolute_ms=1000, extend=True),
    close_session("id"),
    sessions_valid(["id", "another"], absolute_ms=1000),
    list_sessions("ada"),
    revoke_session("ada", "0123456789abcdef"),
    read_chain_state(),
    append_entry(Head(), Head(1, "mac", "seal"), [LinkedEntry(b"{}", "mac", "kid", "action", Step.INTENT)]),
    trim_entries(Head(1, "mac", "seal")),
    read_newest_entries(),
    begin_login(
        "state", "browser", PendingLogin("nonce", "verifier", ReturnUrl("/console", True)), address="203.0.113.7"
    ),
    take_login("state", "browser"),
    sign_in(Person("https://issuer", "subject", "ada@example.com", frozenset()), [Role.VIEWER]),
    store_code("code", Account("ada", "", (), 1, origin="oidc", is_disabled=False)),
    spend_code("code"),
    find_username("Ada"),
    store_provider_session("sid", Person("https://issuer", "subject", "", frozenset()), has_token=True),
    log_out(LogoutToken("https://issuer", "client", 0, "jti", {}, sub="subject")),
    _read("0123456789abcdef", "digest", 1000),
    _create("id", digest="x", name="n", kind=TokenKind.SERVICE, owner="ada", roles=[], permissions=[], ttl_ms=1000),
    _list(None, offset=0, count=1, login_within_ms=1000),
    _show("id", owner="ada", login_within_ms=1000),
    _revoke("id", owner="ada"),
    _read_ended("n"),
    list_expiring_tokens(datetime(2030, 1, 1, tzinfo=UTC)),
    read_service_names(),
]


def test_every_script_has_a_call_here() -> None:
    throttle = {"login_attempt", "login_success"}

    assert {call.script.name for call in CALLS} | throttle == set(SCRIPTS.names())


@pytest.mark.parametrize("call", CALLS, ids=lambda call: call.script.name)
def test_calls_name_keys_and_arguments_as_the_header_does(call: Call[Any]) -> None:
    assert tuple(name for name, _ in call.keys) == call.script.header.keys
    assert tuple(name for name, _ in call.args) == call.script.header.args


async def test_the_throttle_names_keys_and_arguments_as_the_headers_do(store: Store) -> None:
    attempt = LoginThrottle(store)._attempt("ada", "203.0.113.7")

    assert tuple(name for name, _ in attempt.keys) == attempt.script.header.keys
    assert tuple(name for name, _ in attempt.args) == attempt.script.header.args
    assert ("guard", *_counter_keys("a", "b")) == SCRIPTS.load("login_success").header.keys


@pytest.mark.parametrize("name", SCRIPTS.names())
def test_scripts_run_on_a_full_redis(name: str) -> None:
    assert SCRIPTS.load(name).header.flags in ("allow-oom", "no-writes", "optional-writes")


@pytest.mark.parametrize("call", CALLS, ids=lambda call: call.script.name)
async def test_every_script_answers_when_there_is_no_memory_left(call: Call[Any], store: Store, redis_url: str) -> None:
    with raw_client(redis_url) as client:
        client.config_set("maxmemory", 1)
        try:
            await store.run(call)
            await LoginThrottle(store).charge("ada", "203.0.113.7")
            await LoginThrottle(store).succeeded("ada", "203.0.113.7")
        finally:
            client.config_set("maxmemory", 0)


@pytest.mark.parametrize("call", CALLS, ids=lambda call: call.script.name)
def test_all_keys_share_one_slot_and_name_the_guard(call: Call[Any]) -> None:
    assert call.keys[0] == ("guard", "lf-auth:{sys}:guard")
    assert all(key.startswith("lf-auth:{sys}:") for _, key in call.keys)
