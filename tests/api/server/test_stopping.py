"""How a server stops: it answers open requests and closes connections."""

import asyncio
import signal
import socket
import sys
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

import httpx
import pytest
import uvicorn

from leaseforge_api.server.serve import Server
from tests.api.conftest import PASSWORD, SECRET
from tests.support import Process, eventually, eventually_sync, free_port

LEASEFORGE = Path(sys.executable).with_name("leaseforge")
REQUEST = b"GET / HTTP/1.1\r\nHost: x\r\n\r\n"


class Application:
    """Answers "ok", and `/waits` only once it may."""

    def __init__(self) -> None:
        self.may_answer = asyncio.Event()
        self.requests = 0

    async def __call__(self, scope: Any, receive: Any, send: Any) -> None:
        self.requests += 1
        if scope["path"] == "/waits":
            await self.may_answer.wait()
        await send({"type": "http.response.start", "status": 200, "headers": [(b"content-length", b"2")]})
        await send({"type": "http.response.body", "body": b"ok"})


@asynccontextmanager
async def serving(app: Application) -> AsyncIterator[tuple[Server, int]]:
    """A server without a limit on how long its stop may take; leaving waits for that stop."""
    config = uvicorn.Config(app, lifespan="off", log_config=None)
    with socket.create_server(("127.0.0.1", 0)) as listening:
        server = Server(config, stop=asyncio.Event())
        task = asyncio.create_task(server.serve([listening]))
        yield server, listening.getsockname()[1]
        await asyncio.wait_for(task, 60)


async def test_an_open_request_is_answered_before_the_server_stops() -> None:
    app = Application()
    async with serving(app) as (server, port):
        reader, writer = await asyncio.open_connection("127.0.0.1", port)
        writer.write(REQUEST.replace(b"/ ", b"/waits ", 1))
        await eventually(lambda: app.requests == 1)
        server.handle_exit(signal.SIGTERM, None)
        await eventually(lambda: not server.servers[0].is_serving())

        app.may_answer.set()

        answer = await reader.read()
        assert answer.startswith(b"HTTP/1.1 200 ")
        assert b"connection: close" in answer
        writer.close()


async def test_an_idle_connection_does_not_delay_the_stop() -> None:
    async with serving(Application()) as (server, port):
        reader, writer = await asyncio.open_connection("127.0.0.1", port)
        writer.write(REQUEST)
        await reader.readuntil(b"ok")

        server.handle_exit(signal.SIGTERM, None)

        assert await reader.read() == b""
        writer.close()


@pytest.mark.slow
def test_a_server_reports_that_it_stops_while_it_still_takes_requests(
    processes: Callable[..., Process], redis_url: str
) -> None:
    port = free_port()
    environ = {
        "LEASEFORGE_AUTH_SECRET": SECRET,
        "LEASEFORGE_REDIS_URL": redis_url,
        "LEASEFORGE_API_ADDR": f"127.0.0.1:{port}",
        "LEASEFORGE_ADMIN_PASSWORD": PASSWORD,
        "LEASEFORGE_STOP_DELAY": "300",
    }
    server = processes([LEASEFORGE, "server"], env=environ)
    eventually_sync(lambda: _status(port) == 200, within_s=60)
    with httpx.Client(base_url=f"http://127.0.0.1:{port}") as client:
        login = client.post("/api/auth/login", json={"username": "admin", "password": PASSWORD}).json()
        client.headers["Authorization"] = f"Bearer {login['access_token']}"

        server.signal(signal.SIGTERM)
        eventually_sync(lambda: _status(port) == 503)

        told = client.get("/ready")
        assert (told.status_code, told.json()) == (503, {"status": "stopping", "redis": "ok"})
        made = client.post("/api/jobs", json={"type": "echo"})
        assert (made.status_code, made.headers["connection"]) == (201, "close")
        assert client.get("/livez").status_code == 200
    server.signal(signal.SIGTERM)

    assert server.wait() == 0


def _status(port: int) -> int:
    try:
        return httpx.get(f"http://127.0.0.1:{port}/ready").status_code
    except httpx.TransportError:
        return 0
