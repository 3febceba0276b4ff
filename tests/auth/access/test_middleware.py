"""The middleware on routes the product does not have: forgotten declarations, and connections other than requests."""

from collections.abc import AsyncIterator, Mapping
from typing import Any, cast

import httpx
import pytest
from litestar import Litestar, Request, Response, get, post, route

from leaseforge.store.async_store import Store
from leaseforge_api.server.bodies import read_json
from leaseforge_auth import keys
from leaseforge_auth.access.middleware import Authenticate
from leaseforge_auth.access.permissions import Permission, Role
from leaseforge_auth.access.route_access import AUTH, any_identity, permission
from leaseforge_auth.accounts.store import declare_account, read_account
from leaseforge_auth.audit.chain import Chain
from leaseforge_auth.audit.trail import AuditTrail
from leaseforge_auth.errors import AuthError, NotAuthenticated, NotPermitted
from leaseforge_auth.sessions import csrf
from leaseforge_auth.sessions.cookies import session_cookie
from leaseforge_auth.sessions.sessions import Sessions
from leaseforge_auth.tokens.access_tokens import AccessTokens
from leaseforge_auth.tokens.api_tokens import ApiTokens
from leaseforge_auth.tokens.jwt import TokenKeys
from tests.support.raw_client import raw_client


def answer_refusal(_: Request[Any, Any, Any], error: Exception) -> Response[str]:
    return Response(type(error).__name__, status_code=403)


@get("/forgotten")
async def forgotten() -> str:
    return "open"


@get("/forgotten-page", opt={AUTH: "session"})
async def forgotten_page() -> str:
    return "open"


@get("/empty", **permission())
async def empty() -> str:
    return "open"


@get("/declared", **permission(Permission.USERS_WRITE))
async def declared() -> str:
    return "open"


@route("/page", http_method=["GET", "POST"], status_code=200, **any_identity(auth="session"))
async def page() -> str:
    return "open"


@post("/change", **permission(Permission.JOBS_WRITE))
async def change() -> str:
    return "open"


@pytest.fixture
async def tokens(store: Store) -> AccessTokens:
    return AccessTokens(store, keys=TokenKeys(["0123456789abcdef0123456789abcdef"]), ttl_s=60)


@pytest.fixture
async def sessions(store: Store) -> Sessions:
    cookie = session_cookie(is_secure=False, root_path="", max_age_s=60)
    return Sessions(store, cookie=cookie, idle_s=60, absolute_s=60)


@pytest.fixture
async def protection(store: Store, tokens: AccessTokens, sessions: Sessions) -> Authenticate:
    trail = AuditTrail(store, Chain(["0123456789abcdef0123456789abcdef"]), keep=1_000)
    return Authenticate(
        tokens=tokens, api_tokens=ApiTokens(store), sessions=sessions, trail=trail, read_json=read_json, web_url=""
    )


@pytest.fixture
async def credentials(store: Store, tokens: AccessTokens, sessions: Sessions) -> dict[str, str]:
    """Everything an administrator could show."""
    await store.run(declare_account("ada", password_hash="one", roles=[Role.ADMIN]))
    account = await store.run(read_account("ada"))
    assert account is not None
    opened = await sessions.create(account)
    assert opened is not None
    return {
        "Authorization": f"Bearer {tokens.issue(account).token}",
        "Cookie": f"{sessions.cookie.name}={opened.id}",
    }


@pytest.fixture
async def client(protection: Authenticate) -> AsyncIterator[httpx.AsyncClient]:
    app = Litestar(
        [forgotten, forgotten_page, empty, declared, page, change],
        middleware=[protection],
        exception_handlers={AuthError: answer_refusal},
        openapi_config=None,
    )
    transport = httpx.ASGITransport(app=cast(Any, app))
    async with httpx.AsyncClient(transport=transport, base_url="http://127.0.0.1") as connected:
        yield connected


@pytest.mark.parametrize(
    ("path", "status"), [("/forgotten", 403), ("/forgotten-page", 403), ("/empty", 403), ("/declared", 200)]
)
async def test_a_route_that_declares_nothing_is_open_to_nobody(
    path: str, status: int, client: httpx.AsyncClient, credentials: Mapping[str, str]
) -> None:
    answer = await client.get(path, headers=credentials)

    assert answer.status_code == status


@pytest.mark.parametrize(("scheme", "text"), [("bearer", "open"), ("Basic", "NotAuthenticated")])
async def test_a_valid_token_counts_only_under_the_scheme_bearer(scheme, text, client, credentials):
    header = credentials["Authorization"].replace("Bearer", scheme, 1)

    assert (await client.get("/declared", headers={"Authorization": header})).text == text


async def test_websockets_are_refused(protection: Authenticate) -> None:
    async def never(*_: Any) -> Any:
        raise AssertionError("let in")

    scope = cast(Any, {"type": "websocket", "query_string": b"", "route_handler": forgotten})

    with pytest.raises(NotPermitted):
        await protection(never)(scope, never, never)


@pytest.mark.parametrize(("host", "text"), [("localhost", "open"), ("jobs.example.com", "NotAuthenticated")])
async def test_a_session_works_over_plain_http_only_on_this_machine(host, text, client, credentials):
    assert (await client.get("/page", headers=credentials | {"Host": host})).text == text


async def test_a_form_token_counts_only_in_a_plain_form(client, credentials):
    token = csrf.token_for(credentials["Cookie"].partition("=")[2])
    client.headers.update(credentials | {"Sec-Fetch-Site": "same-origin"})

    plain = await client.post("/page", data={"_csrf": token})
    multipart = await client.post("/page", files={"_csrf": (None, token)})

    assert (plain.text, multipart.text) == ("open", "CrossSiteRequest")


async def test_a_limited_user_may_post_to_a_page_that_needs_no_permission(client, sessions, store):
    await store.run(declare_account("eve", password_hash="one", roles=[Role.VIEWER], queues=("mail",)))
    opened = await sessions.create(await store.run(read_account("eve")))
    client.cookies[sessions.cookie.name] = opened.id

    answer = await client.post("/page", headers={"Sec-Fetch-Site": "same-origin", csrf.HEADER: opened.csrf_token})

    assert answer.text == "open"


@pytest.mark.parametrize(("method", "accept"), [("GET", "text/html"), ("POST", "text/event-stream")])
async def test_a_request_that_is_no_live_update_extends_the_session(method, accept, client, credentials, redis_url):
    key = keys.session(credentials["Cookie"].partition("=")[2])
    with raw_client(redis_url) as raw:
        raw.expire(key, 30)
        before = raw.expiretime(key)

        await client.request(method, "/page", headers=credentials | {"Accept": accept, "Sec-Fetch-Site": "same-origin"})

        assert raw.expiretime(key) > before


@pytest.mark.parametrize(("queues", "text"), [(None, "open"), (("mail",), "QueueNotPermitted")])
async def test_a_change_that_declares_no_check_of_queues_needs_all_queues(queues, text, client, tokens, store):
    await store.run(declare_account("eve", password_hash="one", roles=[Role.OPERATOR], queues=queues))
    token = tokens.issue(await store.run(read_account("eve"))).token

    assert (await client.post("/change", headers={"Authorization": f"Bearer {token}"})).text == text


async def test_a_caller_without_a_token_learns_where_to_log_in(protection):
    scope = {"type": "http", "query_string": b"", "headers": [], "route_handler": declared}

    with pytest.raises(NotAuthenticated, match="log in at /api/auth/login"):
        await protection(None)(scope, None, None)
