"""Probes and metrics for orchestrators and Prometheus. They need no login."""

import asyncio
from contextlib import suppress
from typing import Any

from litestar import Request, Response, Router, get
from litestar.di import NamedDependency
from litestar.params import SkipValidation

from leaseforge.model.errors import StoreError
from leaseforge.observability.metrics import has_bearer_token
from leaseforge.store.async_store import Store
from leaseforge_api.dependencies import StoreDep
from leaseforge_api.metrics.server_metrics import CONTENT_TYPE, Scrapes
from leaseforge_api.settings import ServerSettings
from leaseforge_api.system.schemas import Alive, Health
from leaseforge_auth.access.route_access import public
from leaseforge_auth.errors import NotAuthenticated

# Probes must answer quickly even if Redis hangs.
PATIENCE_S = 2.0
_ROLE_TIMEOUT_S = 0.5


@get("/livez", sync_to_thread=False, **public())
def livez(request: Request[Any, Any, Any]) -> Response[Alive]:
    """Fails with 503 while a background loop keeps crashing. Succeeds without Redis: a restart would not help."""
    if down := request.app.state.heartbeats.find_down():
        return Response(Alive("failing", down), status_code=503)
    return Response(Alive("ok"))


@get("/health", **public())
async def health(store: StoreDep) -> Response[Health]:
    """Fails with 503 if Redis is not available."""
    return await _health(store, "ok")


@get("/ready", **public())
async def ready(request: Request[Any, Any, Any], store: StoreDep) -> Response[Health]:
    """Fails with 503 if Redis is not available or the server is stopping.

    While Redis is read-only or jobs cannot be copied to Postgres, the server is ready but `degraded`. So operators
    still reach the console, which names the cause.
    """
    answer, state = await _health(store, "ready"), request.app.state
    if state.stop.is_set():
        return Response(Health("stopping", answer.content.redis), status_code=503)
    if answer.content.redis == "ok" and await _is_read_only(store):
        return Response(Health("degraded", "read-only"))
    if answer.content.redis == "ok" and state.journal is not None and state.journal.error:
        return Response(Health("degraded", "ok", "failing"))
    return answer


@get("/metrics", **public())
async def metrics(
    request: Request[Any, Any, Any],
    scrapes: NamedDependency[SkipValidation[Scrapes]],
    server_settings: NamedDependency[SkipValidation[ServerSettings]],
) -> Response[bytes]:
    """Metrics of the installation and of this process. Without Redis, only of this process.

    If LEASEFORGE_METRICS_TOKEN is set, requests need this token.
    """
    token = server_settings.http.metrics_token
    if token and not has_bearer_token(request.headers.get("authorization"), token):
        raise NotAuthenticated("send the token of LEASEFORGE_METRICS_TOKEN as a bearer token")
    return Response(await scrapes.page(), media_type=CONTENT_TYPE)


async def _health(store: Store, word: str) -> Response[Health]:
    try:
        async with asyncio.timeout(PATIENCE_S):
            await store.ping()
    except StoreError, TimeoutError:
        return Response(Health("unavailable", "unreachable"), status_code=503)
    return Response(Health(word, "ok"))


async def _is_read_only(store: Store) -> bool:
    if store.address.kind == "single":  # Sentinels and clusters name only primaries
        with suppress(StoreError, TimeoutError):
            async with asyncio.timeout(_ROLE_TIMEOUT_S):
                return (await store.info()).get("role") == "slave"
    return False


probes_router = Router("/", route_handlers=[livez, health, ready, metrics], include_in_schema=False)
