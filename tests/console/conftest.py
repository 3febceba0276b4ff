"""The server in this process, and a browser without a screen: keeps cookies, reads forms, sends what they hold."""

from collections.abc import AsyncIterator, Callable, Mapping
from typing import Any, cast

import httpx
import pytest
from litestar import Litestar

from leaseforge.store.async_store import Store, connect
from leaseforge_api.settings import ServerSettings
from leaseforge_auth.access.permissions import Role
from leaseforge_auth.accounts.store import declare_account
from leaseforge_console.app import create_server_app
from tests.console.browsing import Visitor
from tests.support import Databases
from tests.support.raw_client import raw_client

SECRET = "a secret of more than thirty-two bytes"
PASSWORD = "correct horse battery"
# argon2id of PASSWORD with the cheapest parameters: what is tested here is not how long hashing takes.
PASSWORD_HASH = "$argon2id$v=19$m=8,t=1,p=1$k2l2aSKXYRtsIsRStDQ/Xw$824bGughhpNGCZsxz3RS7ovp11c3S5nWh0MYYM1NJzs"


@pytest.fixture(scope="module")
def redis_url(databases: Databases) -> str:
    """The database of a file's tests."""
    return databases.clean_database()


@pytest.fixture(scope="module")
async def store(redis_url: str) -> AsyncIterator[Store]:
    connected = connect(redis_url, retry_s=1.0)
    yield connected
    await connected.aclose()


@pytest.fixture(scope="module")
def settings() -> Mapping[str, str]:
    """Settings of the server; a file of tests may have its own."""
    return {}


@pytest.fixture(scope="module")
async def app(store: Store, settings: Mapping[str, str], paused_incident_loops: None) -> AsyncIterator[Litestar]:
    built = create_server_app(ServerSettings.read({"LEASEFORGE_AUTH_SECRET": SECRET, **settings}), store)
    async with built.lifespan():
        yield built


@pytest.fixture(autouse=True)
def _clean(redis_url: str) -> None:
    with raw_client(redis_url) as raw:
        raw.flushdb()


@pytest.fixture
async def stranger(app: Litestar, _clean: None) -> AsyncIterator[Visitor]:
    """Somebody who is not logged in."""
    app.state.live.refresh()  # drops the incidents of the previous test
    transport = httpx.ASGITransport(app=cast(Any, app), raise_app_exceptions=False)
    async with httpx.AsyncClient(transport=transport, base_url="http://127.0.0.1") as client:
        yield Visitor(client)


@pytest.fixture
async def another(app: Litestar) -> AsyncIterator[Callable[[], Visitor]]:
    """Opens further browsers, each with cookies of its own."""
    app.state.live.refresh()
    clients: list[httpx.AsyncClient] = []

    def browser() -> Visitor:
        transport = httpx.ASGITransport(app=cast(Any, app), raise_app_exceptions=False)
        clients.append(httpx.AsyncClient(transport=transport, base_url="http://127.0.0.1"))
        return Visitor(clients[-1])

    yield browser
    for client in clients:
        await client.aclose()


@pytest.fixture
async def visit(stranger: Visitor, store: Store) -> Callable[[Role], Any]:
    """Logs somebody with a role in: `await visit(Role.OPERATOR)`."""

    return lambda role: sign_in(stranger, store, role)


@pytest.fixture
async def operator(visit: Callable[[Role], Any]) -> Visitor:
    return cast(Visitor, await visit(Role.OPERATOR))


@pytest.fixture
async def viewer(another: Callable[[], Visitor], store: Store) -> Visitor:
    return await sign_in(another(), store, Role.VIEWER)


@pytest.fixture
async def admin(another: Callable[[], Visitor], store: Store) -> Visitor:
    return await sign_in(another(), store, Role.ADMIN)


async def sign_in(visitor: Visitor, store: Store, role: Role) -> Visitor:
    """Creates an account named after the role and signs in with it."""
    await store.run(declare_account(role, password_hash=PASSWORD_HASH, roles=[role]))
    answer = await visitor.post("/console/login", username=role.value, password=PASSWORD)
    assert answer.status_code == 303, answer.text
    return visitor
