"""Single sign-on: starts a login at the provider and completes it with a session or a one-time code."""

import re
import secrets
import time
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any
from urllib.parse import urlencode

import structlog
from authlib.oauth2.rfc7636 import create_s256_code_challenge
from litestar.datastructures import Cookie

from leaseforge.model.states import ResultCode
from leaseforge.observability import log_events
from leaseforge.store.async_store import Store
from leaseforge_auth.accounts.password_login import begin_login_audit
from leaseforge_auth.accounts.store import Account
from leaseforge_auth.accounts.throttle import LoginThrottle
from leaseforge_auth.audit.action import Action
from leaseforge_auth.errors import NotAuthenticated
from leaseforge_auth.oidc.claims import (
    Person,
    digest_of,
    merge_userinfo,
    needs_userinfo,
    queues_for,
    read_person,
    roles_for,
)
from leaseforge_auth.oidc.errors import (
    SsoDenied,
    SsoError,
    SsoLost,
    SsoMisconfigured,
    SsoOff,
    SsoOtherBrowser,
    SsoUnavailable,
)
from leaseforge_auth.oidc.id_tokens import Expected, read_id_token
from leaseforge_auth.oidc.log_fields import error_fields, group_fields
from leaseforge_auth.oidc.login_cookie import BrowserCookie
from leaseforge_auth.oidc.logout_tokens import read_logout_token
from leaseforge_auth.oidc.metadata import Metadata
from leaseforge_auth.oidc.provider import Provider
from leaseforge_auth.oidc.return_url import parse_return_url, with_code
from leaseforge_auth.oidc.settings import OidcSettings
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
from leaseforge_auth.oidc.token_request import authorization_url, fetch_tokens
from leaseforge_auth.sessions.store import ProviderSession

_BYTES = 32
_RANDOM = re.compile(r"[A-Za-z0-9_-]{43}", re.ASCII)
_ERROR_CODE = re.compile(r"[a-z_]{1,40}", re.ASCII)
_MAX_CODE = 4096
_TEMPORARY_ERRORS = ("temporarily_unavailable", "server_error")
_CONFIGURATION_ERRORS = ("invalid_request", "unauthorized_client", "unsupported_response_type", "invalid_scope")

log = structlog.get_logger()


@dataclass(frozen=True, slots=True)
class Started:
    """Redirect to the provider, and the cookie to set."""

    url: str = field(repr=False)
    cookie: Cookie = field(repr=False)


@dataclass(frozen=True, slots=True)
class Finished:
    """A completed login. `address` is a console page, or a URL with a one-time code if not `is_local`."""

    account: Account
    address: str = field(repr=False)
    is_local: bool
    provider_session: ProviderSession | None = None


class SingleSignOn:
    """Logins through the configured provider. Methods raise SsoOff if there is none."""

    def __init__(
        self,
        store: Store,
        settings: OidcSettings,
        *,
        provider: Provider,
        cookie: BrowserCookie,
        throttle: LoginThrottle,
        root_path: str = "",
        clock: Callable[[], float] = time.time,
    ) -> None:
        self.settings = settings
        self.cookie = cookie
        self._store = store
        self._provider = provider
        self._throttle = throttle
        self._root_path = root_path
        self._clock = clock

    async def start(
        self,
        return_to: str | None,
        *,
        browser: str | None,
        address: str,
        force_login: bool = False,
        code_challenge: str = "",
    ) -> Started:
        """Starts a login. `browser` is the value of the login cookie, if the browser has one.

        With `force_login` the provider asks for credentials again, so that users can switch accounts.
        With a `code_challenge` (PKCE, S256) only the application that created it can exchange the one-time code.
        Raises SsoOff, SsoBadReturn, SsoUnavailable, SsoMisconfigured.
        """
        self._check_is_on()
        target = parse_return_url(return_to, return_urls=self.settings.return_urls, root_path=self._root_path)
        metadata = await self._provider.metadata()
        state, nonce, verifier = (secrets.token_urlsafe(_BYTES) for _ in range(3))
        cookie = self.cookie.value(browser)
        login = PendingLogin(nonce, verifier, target, code_challenge)
        await self._store.run(begin_login(state, cookie, login, address=address))
        url = authorization_url(
            self.settings,
            metadata.authorization_endpoint,
            state=state,
            nonce=nonce,
            verifier=verifier,
            force_login=force_login,
        )
        return Started(url, self.cookie.with_value(cookie))

    async def finish(
        self, query: Mapping[str, Sequence[str]], *, browser: str | None, address: str, action: Action
    ) -> Finished:
        """Completes a login after the redirect from the provider. `query` has the parameters of the redirect.

        The audited `action` begins only after the provider has confirmed a user, so that forged requests cannot fill
        the audit trail.
        Raises SsoError of every kind, TooManyAttempts.
        """
        self._check_is_on()
        try:
            return await self._finish(query, browser=browser or "", address=address, action=action)
        except SsoError as error:
            if action.has_begun:
                action.note(cause=error.cause)
            log.warning(log_events.SSO_REFUSED, cause=error.cause, detail=str(error), **error.log_fields)
            raise

    async def exchange(self, code: str, *, code_verifier: str = "", action: Action) -> Account:
        """Returns the account for a one-time code. Needs the verifier if the login started with a challenge.

        Raises SsoOff, NotAuthenticated.
        """
        self._check_is_on()
        challenge = create_s256_code_challenge(code_verifier) if code_verifier else ""
        account = await self._store.run(spend_code(code, challenge)) if _RANDOM.fullmatch(code) else None
        if account is None:
            log.warning(log_events.SSO_REFUSED, cause="exchange_code")
            raise NotAuthenticated(
                "the code is invalid: it works once, within a minute, and only with its code_verifier"
            )
        action.set_caller(account.username, account.roles)
        await begin_login_audit(action, account.username, account.roles)
        log.info(log_events.LOGIN_SUCCEEDED, username=account.username)
        return account

    async def log_out(self, logout_token: str, *, action: Action) -> None:
        """Ends the sessions that a logout token of the provider names. The audited `action` begins if it is valid.

        Raises SsoOff, BadInput, SsoUnavailable, SsoMisconfigured.
        """
        self._check_is_on()
        token = await read_logout_token(
            logout_token,
            await self._provider.metadata(),
            client_id=self.settings.client_id,
            find_key=self._provider.key,
            now_s=self._clock(),
        )
        await action.begin(account=f"logout of {token.sub}", is_limited=True)
        action.set_caller(await self._store.run(log_out(token)))

    async def end_session_url(self, back: str, id_token: str = "") -> str | None:
        """Returns the logout URL of the provider, which redirects to `back`, or None if there is none."""
        if not self.settings.is_on or not self.settings.end_session:
            return None
        try:
            metadata = await self._provider.metadata()
        except SsoUnavailable, SsoMisconfigured:
            return None
        if not metadata.end_session_endpoint:
            return None
        parameters = {"client_id": self.settings.client_id, "post_logout_redirect_uri": back}
        if id_token:  # Okta requires it
            parameters["id_token_hint"] = id_token
        return _with_query(metadata.end_session_endpoint, parameters)

    async def _finish(
        self, query: Mapping[str, Sequence[str]], *, browser: str, address: str, action: Action
    ) -> Finished:
        state = _only(query, "state")
        if state is None or not _RANDOM.fullmatch(state):
            raise SsoLost("no_state", "this URL does not belong to a login: start again at the login page")
        pending = await self._take(state, browser)
        # The throttle counts each login separately, so only the address counter can delay a user.
        throttle_key = f"sso {state}"
        await self._throttle.charge(throttle_key, address)
        metadata = await self._provider.metadata()
        code = _code_in(query, metadata)
        id_token, access_token = await fetch_tokens(
            self._provider.fetcher, metadata, self.settings, code=code, verifier=pending.verifier
        )
        try:
            claims = await self._read_claims(id_token, access_token, pending, metadata)
            person = read_person(claims, self.settings)
        except SsoDenied:
            await begin_login_audit(action, "", ())
            raise
        account = await self._sign_in(person, action)
        await self._throttle.succeeded(throttle_key, address, is_account=False)
        session = ProviderSession(
            digest_of(metadata.issuer, claims.get("sid")), str(id_token) if self.settings.end_session else ""
        )
        if session.digest:
            await self._store.run(store_provider_session(session.digest, person, has_token=not pending.target.is_local))
        return await self._complete(account, pending, session)

    async def _take(self, state: str, browser: str) -> PendingLogin:
        taken = await self._store.run(take_login(state, browser))
        if taken is None:
            raise SsoLost("unknown_state", "the login was already completed, or started more than ten minutes ago")
        if taken.pending is None:
            raise SsoOtherBrowser("other_browser", "the login was started in another browser")
        return taken.pending

    async def _read_claims(
        self, id_token: object, access_token: str, pending: PendingLogin, metadata: Metadata
    ) -> Mapping[str, Any]:
        expected = Expected(metadata.issuer, self.settings.client_id, pending.nonce, metadata.algorithms)
        claims = await read_id_token(
            id_token, expected, find_key=self._provider.key, access_token=access_token, now_s=self._clock()
        )
        if needs_userinfo(claims, self.settings) and metadata.userinfo_endpoint:
            if not access_token:
                raise SsoUnavailable("provider_answer", "the provider sent no access token for the user information")
            response = await self._provider.fetcher.get(metadata.userinfo_endpoint, bearer=access_token)
            if response.status != 200:
                message = f"the provider responded with status {response.status} to the request for user information"
                raise SsoUnavailable("provider_answer", message, error_fields(response.document, access_token))
            claims = merge_userinfo(claims, response.document, self.settings)
        return claims

    async def _sign_in(self, person: Person, action: Action) -> Account:
        roles, queues = roles_for(person, self.settings), queues_for(person, self.settings)
        await begin_login_audit(action, person.digest, roles)
        signed = await self._store.run(sign_in(person, roles, queues))
        action.set_caller(signed.username, roles)
        action.note(person=person.digest[:16], email=person.email)
        if not person.email:
            action.note(name=person.name)
        match signed.answer:
            case ResultCode.REFUSED:
                raise SsoDenied("account_disabled", f"the account {signed.username} is disabled or has ended")
            case ResultCode.EMPTY:
                message = f"no role is assigned to {person.email or person.name}"
                if not person.groups and self.settings.has_groups:
                    message += (
                        f". The provider sent no groups in the claim {self.settings.groups_claim}: "
                        "check LEASEFORGE_OIDC_GROUPS_CLAIM and LEASEFORGE_OIDC_SCOPES"
                    )
                if self.settings.has_groups:
                    message += f". Roles come from these groups at the provider: {', '.join(self.settings.groups)}"
                raise SsoDenied("no_role", message, group_fields(person.groups))
            case ResultCode.CONFLICT:
                raise SsoDenied(
                    "no_name", f"another account already uses the username for {person.email or person.name}"
                )
        return Account(signed.username, "", roles, signed.epoch, origin="oidc", is_disabled=False, queues=queues)

    async def _complete(self, account: Account, pending: PendingLogin, session: ProviderSession) -> Finished:
        target = pending.target
        if target.is_local:
            return Finished(account, self._root_path + target.address, is_local=True, provider_session=session)
        code = secrets.token_urlsafe(_BYTES)
        await self._store.run(store_code(code, account, pending.code_challenge))
        return Finished(account, with_code(target, code), is_local=False)

    def _check_is_on(self) -> None:
        if not self.settings.is_on:
            raise SsoOff


def _code_in(query: Mapping[str, Sequence[str]], metadata: Metadata) -> str:
    """Checks the parameters of the redirect and returns the code."""
    issuer, error, code = (_only(query, name) for name in ("iss", "error", "code"))
    if issuer != metadata.issuer and ("iss" in query or metadata.names_issuer):
        raise SsoDenied("other_issuer", "the response came from another provider")
    if error is not None:
        raise _provider_error(error, _only(query, "error_description"))
    if not code or len(code) > _MAX_CODE or not code.isprintable():
        raise SsoLost("no_code", "the provider sent no login code")
    return code


def _provider_error(error: str, description: str | None) -> SsoError:
    code = error if _ERROR_CODE.fullmatch(error) else "an error"
    fields = error_fields({"error": error, "error_description": description})
    if error in _TEMPORARY_ERRORS:
        return SsoUnavailable("provider_error", f"the provider reported {code}", fields)
    if error in _CONFIGURATION_ERRORS:
        return SsoMisconfigured("provider_error", f"the provider refused the request of this server: {code}", fields)
    return SsoDenied("provider_denied", f"the provider refused the login: {code}", fields)


def _only(query: Mapping[str, Sequence[str]], name: str) -> str | None:
    """Returns a parameter, or None. Raises SsoLost if it occurs twice."""
    values: Sequence[Any] = query.get(name, ())
    if len(values) > 1:
        raise SsoLost("malformed", f"the URL contains {name} twice")
    return values[0] if values else None


def _with_query(url: str, parameters: Mapping[str, str]) -> str:
    return f"{url}{'&' if '?' in url else '?'}{urlencode(parameters)}"
