"""Routes for single sign-on: start, callback, the exchange of a login code for a token, and logout.

Browsers get a redirect, or an error page if the login fails. Programs get a problem document.
"""

from typing import Annotated, Any, Final, Literal

from litestar import Request, Router, get, post
from litestar.di import NamedDependency
from litestar.params import JSONBody, QueryParameter, URLEncodedBody
from litestar.response import Redirect

from leaseforge_api.auth.routes import issue_token
from leaseforge_api.auth.schemas import ExchangeRequest, LoginResponse, LogoutRequest
from leaseforge_api.dependencies import SessionsDep
from leaseforge_auth.access.route_access import public
from leaseforge_auth.audit.action import action_of
from leaseforge_auth.oidc.errors import SsoLost
from leaseforge_auth.oidc.settings import CALLBACK_PATH, LOGIN_PATH
from leaseforge_auth.oidc.sso import SingleSignOn
from leaseforge_auth.tokens.access_tokens import AccessTokens

SEE_OTHER: Final = 303


@get("/login", summary="Start single sign-on", status_code=SEE_OTHER, security=[{}], **public())
async def start(
    request: Request[Any, Any, Any],
    sso: NamedDependency[SingleSignOn],
    client_address: NamedDependency[str],
    return_to: Annotated[str | None, QueryParameter(name="return_to")] = None,
    prompt: Annotated[Literal["login"] | None, QueryParameter(name="prompt")] = None,
    code_challenge: Annotated[str, QueryParameter(name="code_challenge", pattern=r"^([A-Za-z0-9_-]{43})?$")] = "",
    code_challenge_method: Annotated[Literal["S256"], QueryParameter(name="code_challenge_method")] = "S256",
) -> Redirect:
    """Sends the browser to the provider, and afterwards to `return_to`: a console page or a listed address.

    With `prompt=login` the provider asks for a login even if it knows the browser. A program that sends a PKCE
    `code_challenge` must send the matching `code_verifier` when it exchanges the one-time code.
    """
    browser = request.cookies.get(sso.cookie.name)
    started = await sso.start(
        return_to,
        browser=browser,
        address=client_address,
        force_login=prompt is not None,
        code_challenge=code_challenge,
    )
    return Redirect(started.url, status_code=SEE_OTHER, cookies=[started.cookie])


@get("/callback", summary="Finish single sign-on", status_code=SEE_OTHER, security=[{}], **public(audit="login.sso"))
async def finish(
    request: Request[Any, Any, Any],
    sso: NamedDependency[SingleSignOn],
    sessions: SessionsDep,
    client_address: NamedDependency[str],
) -> Redirect:
    """Finishes the login when the provider redirects back: opens a session, or redirects with a one-time `code`."""
    query: dict[str, list[str]] = {}
    for name, value in request.query_params.multi_items():
        query.setdefault(name, []).append(value)
    browser = request.cookies.get(sso.cookie.name)
    done = await sso.finish(query, browser=browser, address=client_address, action=action_of(request))
    if not done.is_local:
        return Redirect(done.address, status_code=SEE_OTHER)
    agent = request.headers.get("user-agent", "")
    session = await sessions.create(
        done.account, address=client_address, agent=agent, provider_session=done.provider_session
    )
    if session is None:
        raise SsoLost("account_changed", "the account was changed during the login")
    return Redirect(done.address, status_code=SEE_OTHER, cookies=[sessions.cookie.with_value(session.id)])


@post(
    "/exchange",
    summary="Exchange a login code for a token",
    status_code=200,
    security=[{}],
    **public(audit="login.sso"),
)
async def exchange(
    data: JSONBody[ExchangeRequest],
    request: Request[Any, Any, Any],
    sso: NamedDependency[SingleSignOn],
    tokens: NamedDependency[AccessTokens],
) -> LoginResponse:
    """Exchanges the code of a login for an access token. Works once, within a minute."""
    return issue_token(
        await sso.exchange(data.code, code_verifier=data.code_verifier, action=action_of(request)), tokens
    )


@post(
    "/backchannel-logout",
    summary="Receive a logout from the provider",
    status_code=200,
    dto=None,  # the body is a form
    security=[{}],
    **public(audit="logout.sso"),
)
async def log_out(
    data: URLEncodedBody[LogoutRequest], request: Request[Any, Any, Any], sso: NamedDependency[SingleSignOn]
) -> None:
    """Ends a user's sessions when the provider sends a logout token (OpenID Connect Back-Channel Logout)."""
    await sso.log_out(data.logout_token, action=action_of(request))


def is_browser_login(request: Request[Any, Any, Any]) -> bool:
    """True if a browser requests a login address. Errors are then shown as pages."""
    path = request.scope["path"].rstrip("/")
    return path in (LOGIN_PATH, CALLBACK_PATH) and "text/html" in request.headers.get("accept", "")


oidc_router = Router("/auth/oidc", route_handlers=[start, finish, exchange, log_out], tags=["auth"])
