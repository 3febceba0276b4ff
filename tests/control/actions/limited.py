"""Callers who are limited to some queues, and the check of their refusal."""

from leaseforge_auth import keys
from leaseforge_auth.access.grants import encode_grants
from leaseforge_auth.access.identity import Identity
from leaseforge_auth.access.permissions import Permission, Role
from leaseforge_auth.audit.entries import Result, decode
from leaseforge_auth.audit.store import read_newest_entries
from leaseforge_auth.tokens.api_tokens import ApiTokens, TokenKind
from tests.console.browsing import words
from tests.support.raw_client import raw_client


def caller(*permissions, queues=None):
    """An API token of `ada` with exactly these permissions."""
    return Identity("ada", (), frozenset(permissions), "api_token", queues=queues)


def limit_root(redis_url, queues, role=Role.ADMIN, username="root"):
    """Limits the account `root` without ending its sessions. As an administrator, only queues can refuse it."""
    with raw_client(redis_url) as raw:
        raw.hset(keys.account(username), "roles", encode_grants([role], queues))
        raw.delete(f"{keys.PREFIX}admins")


async def create_token(store, queues):
    """The header of a service token of `root` with all permissions in these queues."""
    maker = Identity("root", (Role.ADMIN,), frozenset(Permission), "token")
    token = await ApiTokens(store).create(
        maker, name=f"for-{queues[0].strip('*')}", kind=TokenKind.SERVICE, permissions=[*Permission], queues=queues
    )
    return {"Authorization": f"Bearer {token.text}"}


async def audit_entry(store, answer):
    entries = (decode(each.body) for each in (await store.run(read_newest_entries(count=20))).entries)
    return next(entry for entry in entries if entry.id == answer.headers["x-audit-id"])


async def check_refusal(store, answer, queue, action=None):
    """The answer is 403, names the queue and is audited."""
    assert answer.status_code == 403, words(answer.text)
    names = ["all queues"] if queue == "*" else [queue, f"the queue {queue}"]
    assert any(f"access to {name}" in words(answer.text) for name in names), words(answer.text)
    entry = await audit_entry(store, answer)
    assert (entry.result, entry.detail["refused_queue"]) == (Result.REFUSED, queue)
    assert action in (None, entry.action)
