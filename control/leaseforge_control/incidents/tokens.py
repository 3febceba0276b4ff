"""Warns before a service token expires, because its program then gets 401 for every request."""

from collections.abc import Iterator
from contextlib import suppress
from dataclasses import replace
from datetime import UTC, datetime, timedelta

from leaseforge.model.errors import WrongKeyType
from leaseforge.store.call import Plan
from leaseforge_auth.access.permissions import Permission
from leaseforge_auth.tokens.api_tokens import list_expiring_tokens, read_service_names
from leaseforge_control.incidents.model import Action, ExpiringToken, Incident, Signals
from leaseforge_control.live.snapshot import Snapshot

KIND = "token_expiring"
WARN_BEFORE = timedelta(days=14)
IN_USE_FOR = timedelta(days=35)
"""Longer than a month, so that a monthly program counts."""
OPEN_AFTER_EXPIRY = timedelta(days=1)
"""Without it, an alert would say "Resolved" just when the program starts to fail."""
MAX_TOKENS = 50

SEE_TOKENS = Action("See tokens", "/tokens", Permission.TOKENS_READ)


def find_expiring_tokens(snapshot: Snapshot) -> Plan[list[ExpiringToken]]:
    """Returns the service tokens that need an incident, those that expire first."""
    found: dict[str, ExpiringToken] = {}
    with suppress(WrongKeyType):
        found |= yield from _find_expired(snapshot)
        for token in (yield from list_expiring_tokens(snapshot.now + WARN_BEFORE)):
            expires_at = _from_ms(token.expires_at_ms)
            is_in_use = snapshot.now - _from_ms(token.last_used_at_ms) <= IN_USE_FOR
            if is_in_use and expires_at - _from_ms(token.created_at_ms) > WARN_BEFORE:
                found[token.id] = ExpiringToken(token.id, token.name, token.owner, expires_at)
        names = (yield from read_service_names()) if found else {}
        for token_id, expiring in found.items():
            is_replaced = any(name == expiring.name and other != token_id for other, name in names.items())
            found[token_id] = replace(expiring, is_replaced=is_replaced)
    return sorted(found.values(), key=lambda token: token.expires_at)[:MAX_TOKENS]


def _find_expired(snapshot: Snapshot) -> Plan[dict[str, ExpiringToken]]:
    """Redis deletes an expired token, so its time comes from the open incident. A revoked token has no name."""
    incidents = (record.incident for record in snapshot.incident_records.values())
    times = {each.subject: each.since + WARN_BEFORE for each in incidents if each.kind == KIND and each.since}
    expired = {token_id: at for token_id, at in times.items() if at <= snapshot.now < at + OPEN_AFTER_EXPIRY}
    names = (yield from read_service_names()) if expired else {}
    return {
        token_id: ExpiringToken(token_id, names[token_id], "", at)
        for token_id, at in expired.items()
        if token_id in names
    }


def check_tokens(signals: Signals, now: datetime) -> Iterator[Incident]:
    """Yields one incident for each token. Only its `private_note` has the name and the owner."""
    for token in signals.expiring_tokens:
        time = f"{token.expires_at:%Y-%m-%d at %H:%M} UTC"
        title = "A service token expires soon"
        new_token = "its replacement" if token.is_replaced else "a new token"
        cause = f"It stops working on {time}. Give its program {new_token}, then revoke this one."
        action = Action("Replace token", f"/account/tokens/new?replaces={token.id}", Permission.TOKENS_WRITE)
        if token.expires_at <= now:
            title = "A service token has expired"
            cause = f"It stopped working on {time}. Give its program {new_token}."
        yield Incident(
            KIND,
            title,
            cause,
            SEE_TOKENS if token.is_replaced or token.expires_at <= now else action,
            subject=token.id,
            since=token.expires_at - WARN_BEFORE,
            private_note=f"Token {token.name}, created by {token.owner}." if token.owner else f"Token {token.name}.",
        )


def _from_ms(unix_ms: int | None) -> datetime:
    return datetime.fromtimestamp((unix_ms or 0) / 1000, UTC)
