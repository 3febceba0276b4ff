"""Redis calls for single sign-on."""

from collections.abc import Sequence
from dataclasses import dataclass, field

from leaseforge.model.states import ResultCode
from leaseforge.store.call import Arg, Call, read_result_code
from leaseforge_auth import keys
from leaseforge_auth.access.grants import decode_queues, decode_roles, encode_grants
from leaseforge_auth.access.permissions import Role
from leaseforge_auth.access.queues import Queues
from leaseforge_auth.accounts.store import Account
from leaseforge_auth.oidc.claims import Person, digest_of
from leaseforge_auth.oidc.logout_tokens import MAX_AGE_S, LogoutToken
from leaseforge_auth.oidc.return_url import ReturnUrl
from leaseforge_auth.scripts import script_call

LOGIN_TTL_MS = 10 * 60_000
CODE_TTL_MS = 60_000
PROVIDER_SESSION_TTL_MS = 30 * 86_400_000
"""The longest lifetime of a browser session."""
MAX_LOGINS_PER_ADDRESS = 200


@dataclass(frozen=True, slots=True)
class PendingLogin:
    """A login that the user has started at the provider."""

    nonce: str = field(repr=False)
    verifier: str = field(repr=False)
    target: ReturnUrl
    code_challenge: str = ""
    """PKCE challenge of the application that receives the one-time code, '' for none."""


@dataclass(frozen=True, slots=True)
class TakenLogin:
    """A login that returned from the provider. `pending` is None if it returned in another browser."""

    pending: PendingLogin | None


@dataclass(frozen=True, slots=True)
class SignedIn:
    """Account of a user after single sign-on.

    `answer` is created, ok, refused (disabled), empty (no roles) or conflict (no free username). `username` is ''
    without an account.
    """

    answer: ResultCode
    username: str
    epoch: int


def begin_login(state: str, browser: str, login: PendingLogin, *, address: str) -> Call[ResultCode]:
    """Stores a login that starts at the provider."""
    args: tuple[tuple[str, Arg], ...] = (
        ("digest", keys.oidc_state_digest(state)),
        ("browser", keys.oidc_browser_digest(browser)),
        ("nonce", login.nonce),
        ("verifier", login.verifier),
        ("target", login.target.address),
        ("is_local", int(login.target.is_local)),
        ("challenge", login.code_challenge),
        ("ttl_ms", LOGIN_TTL_MS),
        ("limit", MAX_LOGINS_PER_ADDRESS),
    )
    return script_call(
        "oidc_begin", args, read_result_code, login=keys.oidc_login(state), begun=keys.oidc_begun(address)
    )


def take_login(state: str, browser: str) -> Call[TakenLogin | None]:
    """Reads and deletes a pending login. Returns None if it is unknown or expired."""

    def read(raw: Sequence[bytes]) -> TakenLogin | None:
        if not raw:
            return None
        is_same, nonce, verifier, target, is_local, challenge = (value.decode() for value in raw)
        return TakenLogin(
            PendingLogin(nonce, verifier, ReturnUrl(target, is_local == "1"), challenge) if is_same else None
        )

    return script_call(
        "oidc_take", (("browser", keys.oidc_browser_digest(browser)),), read, login=keys.oidc_login(state)
    )


def sign_in(person: Person, roles: Sequence[Role], queues: Queues = None) -> Call[SignedIn]:
    """Creates the account of a user, or updates its roles, queues and e-mail address."""

    def read(raw: Sequence[bytes]) -> SignedIn:
        answer, username, epoch = (value.decode() for value in raw)
        return SignedIn(ResultCode(answer), username, int(epoch or 0))

    name, second_name = person.usernames
    args: tuple[tuple[str, Arg], ...] = (
        ("digest", person.digest),
        ("roles", encode_grants(roles, queues)),
        ("name", name),
        ("second_name", second_name),
        ("email", person.email),
    )
    return script_call("oidc_sign_in", args, read, person=keys.person(person.digest))


def store_provider_session(digest: str, person: Person, *, has_token: bool) -> Call[ResultCode]:
    """Remembers the user of a session at the provider. `has_token` tells that the login ends with an access token."""
    args = (("person", person.digest), ("has_token", int(has_token)), ("ttl_ms", PROVIDER_SESSION_TTL_MS))
    return script_call("oidc_session_store", args, read_result_code, session=keys.oidc_session(digest))


def log_out(token: LogoutToken) -> Call[str]:
    """Ends the sessions that a logout token names. Returns the username, '' for an unknown user or a used token."""
    sid = digest_of(token.iss, token.sid)
    args = (("person", digest_of(token.iss, token.sub)), ("sid", sid), ("ttl_ms", 2 * MAX_AGE_S * 1000))
    return script_call(
        "oidc_logout", args, bytes.decode, spent=keys.oidc_logout(token.jti), session=keys.oidc_session(sid)
    )


def store_code(code: str, account: Account, code_challenge: str = "") -> Call[ResultCode]:
    """Stores a one-time code for a successful login."""
    args: tuple[tuple[str, Arg], ...] = (
        ("username", account.username),
        ("epoch", str(account.epoch)),
        ("ttl_ms", CODE_TTL_MS),
        ("challenge", code_challenge),
    )
    return script_call("oidc_code_store", args, read_result_code, code=keys.oidc_code(code))


def spend_code(code: str, code_challenge: str = "") -> Call[Account | None]:
    """Returns the account of a one-time code and deletes the code.

    Returns None if the code is unknown, the challenge differs, or the account was changed since.
    """

    def read(raw: Sequence[bytes]) -> Account | None:
        if not raw:
            return None
        username, roles, epoch = (value.decode() for value in raw)
        return Account(
            username, "", decode_roles(roles), int(epoch), origin="oidc", is_disabled=False, queues=decode_queues(roles)
        )

    return script_call("oidc_code_spend", (("challenge", code_challenge),), read, code=keys.oidc_code(code))
