"""Redis keys for accounts, sessions, tokens and the audit trail.

The prefix differs from that of jobs, because the Redis user of a worker may access all `lf:` keys but none of these.
All keys share one hash tag, so that a script can use several of them.
"""

import hashlib

from leaseforge.model.keys import SYSTEM

PREFIX = f"lf-auth:{{{SYSTEM}}}:"

SCRIPT_KEYS = {
    "guard": "none",  # never exists; scripts take the prefix of all keys from it
    "account": "hash",  # an account; in login scripts its failures from unknown addresses
    "accounts": "set",  # usernames
    "address": "hash",  # failures, until: any account from one address
    "pair": "hash",  # failures, until: one account from one address
    "known": "string",  # exists if the account recently logged in from the address
    "begun": "zset",  # digest -> start time of the pending logins of an address
    "code": "hash",  # username, epoch, challenge of a one-time code
    "entries": "stream",  # the audit trail: body, mac, kid, action
    "head": "hash",  # sequence, mac and seal of the newest entry and of the anchor
    "open": "hash",  # action -> sequence of its intent
    "list": "zset",  # id -> created, of all tokens or of one owner
    "login": "hash",  # a pending login: browser, nonce, verifier, target, is_local, challenge
    "owned": "zset",  # id -> created, of the tokens of one account
    "person": "string",  # username of a user of the provider
    "service_ends": "hash",  # name -> id, owner and end of the last service token
    "services": "hash",  # name -> id of service tokens
    "session": "hash",  # a session; in oidc scripts the session at the provider: person, has_token
    "sessions": "zset",  # digest -> created, of one account
    "spent": "string",  # exists for a revoked access token or a used logout token
    "token": "hash",  # an API token, see tokens/lib/api_token.lua
    "tokens": "zset",  # id -> created, of all tokens
    "views": "hash",  # id -> saved view, of one account
}
"""The keys that the header of a script can name after `keys`, with their Redis types."""


def _key(name: str) -> str:
    return f"{PREFIX}{name}"


GUARD = _key("guard")
ACCOUNTS = _key("accounts")
AUDIT = _key("audit")
"""Stream: the entries. Their ids are <sequence>-0."""
AUDIT_HEAD = _key("audit:head")
"""Hash: the newest entry (head) and the last deleted one (anchor)."""
AUDIT_OPEN = _key("audit:open")
"""Hash: id of an action without outcome -> sequence."""


def account(username: str) -> str:
    """Hash: password, roles, epoch, origin, disabled, ends_at, person, generation."""
    return _key(f"account:{username}")


def session(session_id: str) -> str:
    """Hash: username, epoch, created_at, seen_at, address, agent, sid, id_token."""
    return _key(f"session:{session_digest(session_id)}")


def session_digest(session_id: str) -> str:
    """Hashes a session id, so that access to Redis does not reveal it."""
    return _digest(session_id)


def sessions_of(username: str) -> str:
    """Zset: digests of an account's sessions by creation time."""
    return _key(f"sessions:{username}")


def spent_token(jti: str) -> str:
    """String: marks a revoked access token until it would have expired."""
    return _key(f"spent:{jti}")


API_TOKENS = _key("tokens")
"""Zset: ids of all API tokens by creation time."""
SERVICES = _key("services")
"""Hash: name of a service token -> id of the newest one."""
SERVICE_ENDS = _key("service_ends")
"""Hash: name of a service token -> id, owner and end of the last one. The end is 0 if it never expires."""

FIXED_KEYS = {
    "guard": GUARD,
    "accounts": ACCOUNTS,
    "entries": AUDIT,
    "head": AUDIT_HEAD,
    "open": AUDIT_OPEN,
    "service_ends": SERVICE_ENDS,
    "services": SERVICES,
    "tokens": API_TOKENS,
}
"""The keys of scripts that are the same in every call."""


def api_token(token_id: str) -> str:
    """Hash: digest, name, kind, owner, roles, permissions, created_at, expires_at, last_used_at, login_within.

    A replacement also has `replaces`, the id of the older token.
    """
    return _key(f"token:{token_id}")


def api_tokens_of(username: str) -> str:
    """Zset: ids of the API tokens of an account by creation time."""
    return _key(f"tokens:{username}")


def views_of(username: str) -> str:
    """Hash: id -> saved view."""
    return _key(f"views:{username}")


def attempts(*subject: str) -> str:
    """Hash: failures, until. The subject is a username, an address or both, hashed to limit its length.

    With "known" as the last part it is a string, which exists if the account recently logged in from the address.
    """
    return _key(f"attempts:{_digest(*subject)}")


def oidc_login(state: str) -> str:
    """Hash: browser, nonce, verifier, target, is_local. A pending login at the provider."""
    return _key(f"oidc:login:{_digest(state)}")


def oidc_state_digest(state: str) -> str:
    """Hashes the state of a pending login, so that access to Redis does not reveal it."""
    return _digest(state)


def oidc_browser_digest(browser: str) -> str:
    """Hashes the cookie of the browser that started a login."""
    return _digest("browser", browser)


def oidc_begun(address: str) -> str:
    """Zset: digests of the pending logins from an address by start time."""
    return _key(f"oidc:begun:{_digest(address)}")


def oidc_code(code: str) -> str:
    """Hash: username, epoch. A one-time code that another application exchanges for a token."""
    return _key(f"oidc:code:{_digest(code)}")


def oidc_session(digest: str) -> str:
    """Hash: person, has_token. A session at the provider, named by the digest of issuer and session id."""
    return _key(f"oidc:session:{digest}")


def oidc_logout(jti: str) -> str:
    """String: marks a used logout token until it expires."""
    return _key(f"oidc:logout:{_digest(jti)}")


def person(digest: str) -> str:
    """String: username of the user with this issuer and subject at the provider."""
    return _key(f"person:{digest}")


def _digest(*parts: str) -> str:
    return hashlib.sha256("\0".join(parts).encode("utf-8", "surrogatepass")).hexdigest()
