"""Builds the web application from settings, a store and the pages to serve beside the API."""

import asyncio
import secrets
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from dataclasses import dataclass
from functools import partial
from typing import TYPE_CHECKING, Any, TypeVar

from litestar import Litestar, Request, Response, Router
from litestar.datastructures import State
from litestar.di import Provide
from litestar.openapi import OpenAPIConfig
from litestar.openapi.spec import Components, SecurityScheme
from litestar.types import ASGIApp

from leaseforge.store.async_store import Store, connect
from leaseforge_api.action_access import action_context
from leaseforge_api.alerts.routes import alerts_router
from leaseforge_api.audit.routes import audit_router
from leaseforge_api.auth.oidc_routes import is_browser_login, oidc_router
from leaseforge_api.auth.routes import auth_router
from leaseforge_api.batches.routes import batches_router
from leaseforge_api.bulk.routes import bulk_router
from leaseforge_api.dead.routes import dead_router
from leaseforge_api.delayed.routes import scheduled_router
from leaseforge_api.errors import answer_problem
from leaseforge_api.events.feed import EventFeed
from leaseforge_api.events.routes import events_router
from leaseforge_api.events.stream import TokenValidity
from leaseforge_api.incidents.routes import incidents_router
from leaseforge_api.jobs.action_routes import job_actions_router
from leaseforge_api.jobs.family_routes import job_family_router
from leaseforge_api.jobs.history_routes import job_history_router
from leaseforge_api.jobs.list_routes import job_lists_router
from leaseforge_api.jobs.routes import jobs_router
from leaseforge_api.jobs.shortcut import EnqueueShortcut
from leaseforge_api.leases.routes import leases_router
from leaseforge_api.metrics.routes import metrics_router
from leaseforge_api.metrics.server_metrics import Scrapes, ServerMeters
from leaseforge_api.openapi.names import TAGS, operation_id
from leaseforge_api.openapi.routes import NoPages, openapi_router
from leaseforge_api.paging import Cursors, page_of
from leaseforge_api.queues.routes import queues_router
from leaseforge_api.schedules.routes import schedules_router
from leaseforge_api.server.bodies import MAX_BODY_BYTES
from leaseforge_api.server.edge import Edge
from leaseforge_api.server.query_check import QueryCheck
from leaseforge_api.server.slashes import decode_slashes
from leaseforge_api.services import build_services
from leaseforge_api.settings import ServerSettings
from leaseforge_api.system.probes import probes_router
from leaseforge_api.system.routes import system_router
from leaseforge_api.taskforge.routes import taskforge_router
from leaseforge_api.tokens.routes import tokens_router
from leaseforge_api.users.routes import users_router
from leaseforge_api.users.session_routes import sessions_router
from leaseforge_api.version import VERSION
from leaseforge_api.workers.routes import workers_router
from leaseforge_auth.access.addresses import request_address
from leaseforge_auth.access.identity import Identity
from leaseforge_auth.access.route_access import AUTH
from leaseforge_control.alerts.sender import AlertSender
from leaseforge_control.background.alert_dispatcher import run_alert_dispatcher
from leaseforge_control.background.bulk_runner import BulkRunner, run_bulk_operations
from leaseforge_control.background.incident_evaluator import IncidentEvaluator
from leaseforge_control.background.loops import Loop, running_loops
from leaseforge_control.background.statistics_rollup import run_statistics_rollup
from leaseforge_control.background.wakeup import WakeupEvent
from leaseforge_control.incidents.failovers import FailoverWatcher
from leaseforge_control.jobs.enqueuer import Enqueuer
from leaseforge_control.jobs.reader import JobReader
from leaseforge_control.live.poller import Live

if TYPE_CHECKING:
    from leaseforge.observability.tracing_sdk import Recording

T = TypeVar("T")

STORE_RETRY_S = 2.0
"""Requests wait this long for Redis to come back before they get a 503."""


@dataclass(frozen=True, slots=True)
class Pages:
    """Pages that the server shows beside the API.

    `answer_error` answers errors below `path`, also for addresses that `router` does not have.
    """

    path: str
    router: Router
    answer_error: Callable[[Request[Any, Any, Any], Exception], Response[Any]]


def create_app(
    settings: ServerSettings,
    store: Store | None = None,
    *,
    pages: Pages | None = None,
    recording: "Recording | None" = None,
) -> Litestar:
    """The API and the probes, and `pages` if given. The caller closes a `store` that it passes in.

    Setting `app.state.stop` ends open streams. The server does this when it stops.
    """
    is_own_store = store is None
    connected = store or connect(settings.engine.redis_url, retry_s=STORE_RETRY_S)
    stop, bulk_wakeup, meters = asyncio.Event(), WakeupEvent(), ServerMeters()
    services = build_services(settings, connected, is_alone=meters.http.is_alone)
    root_path = settings.auth.root_path
    feed = EventFeed()

    def journal_error() -> str:
        return meters.journal.error if meters.journal else ""

    failovers = FailoverWatcher(connected)
    live = Live(
        connected,
        ended=services.sessions.ended,
        heartbeats=meters.heartbeats,
        standing=[feed.topic],
        journal_error=journal_error,
        failovers=failovers,
    )
    enqueuer = Enqueuer(connected, is_alone=meters.http.is_alone)
    job_reader = JobReader(connected, settings.journal.pg_dsn)
    alert_sender = AlertSender(settings)
    if settings.journal.pg_dsn:
        from leaseforge.features.journal.writer import JournalProgress  # needs the extra `postgres`

        meters.journal = JournalProgress()

    heartbeats = meters.heartbeats
    holder = secrets.token_hex(8)  # a restarted loop stays the leader
    bulk_runner = BulkRunner(connected, services.authenticate.trail)
    awaited_loops: dict[str, Loop] = {
        "statistics": partial(run_statistics_rollup, connected, holder, stop, heartbeats),
        "bulk": partial(run_bulk_operations, bulk_runner, stop, bulk_wakeup, heartbeats),
        "incidents": partial(IncidentEvaluator(connected, journal_error, failovers).run, stop, heartbeats),
        "alerts": partial(run_alert_dispatcher, connected, alert_sender, holder, stop),
    }
    cancelled_loops: dict[str, Loop] = {
        "live": partial(live.run, stop),
        "failovers": failovers.run,
        # Postgres may not answer. Another process copies what is left.
        "journal": partial(_copy_to_postgres, settings, connected, stop, meters),
    }

    @asynccontextmanager
    async def lifespan(app: Litestar) -> AsyncIterator[None]:
        try:
            await services.accounts.bootstrap(settings.auth.declared_accounts, has_sso=settings.oidc.is_on)
            async with (
                enqueuer.running(),
                job_reader.running(),
                running_loops(stop, heartbeats, awaited=awaited_loops, cancelled=cancelled_loops),
            ):
                yield
        finally:
            stop.set()
            services.passwords.close()
            await services.fetcher.aclose()
            if is_own_store:
                await connected.aclose()

    def caller_address(request: Request[Any, Any, Any]) -> str:
        return request_address(request, settings.auth.trusted_proxies)

    def answer_error(request: Request[Any, Any, Any], error: Exception) -> Response[Any]:
        if pages is None or not (
            (request.scope["path"] + "/").startswith(pages.path + "/") or is_browser_login(request)
        ):
            return answer_problem(request, error)
        return pages.answer_error(request, error)

    middleware = (decode_slashes, services.authenticate)
    app = Litestar(
        route_handlers=[
            Router(
                "/api",
                route_handlers=[
                    alerts_router,
                    audit_router,
                    auth_router,
                    bulk_router,
                    schedules_router,
                    scheduled_router,
                    dead_router,
                    events_router,
                    incidents_router,
                    job_actions_router,
                    job_history_router,
                    job_family_router,
                    job_lists_router,
                    jobs_router,
                    batches_router,
                    leases_router,
                    metrics_router,
                    oidc_router,
                    openapi_router,
                    queues_router,
                    sessions_router,
                    system_router,
                    tokens_router,
                    users_router,
                    workers_router,
                ],
                opt={AUTH: "bearer"},
                before_request=QueryCheck().check,
            ),
            probes_router,
            taskforge_router,
            *([pages.router] if pages else []),
        ],
        middleware=middleware,
        exception_handlers={Exception: answer_error},
        dependencies={
            "store": _always(connected),
            "enqueuer": _always(enqueuer),
            "job_reader": _always(job_reader),
            "bulk_wakeup": _always(bulk_wakeup),
            "scrapes": _always(Scrapes(connected, meters)),
            "history_lock": _always(asyncio.Lock()),  # parallel reads of metrics would starve other requests
            "alert_sender": _always(alert_sender),
            "accounts": _always(services.accounts),
            "sessions": _always(services.sessions),
            "sso": _always(services.sso),
            "tokens": _always(services.tokens),
            "users": _always(services.users),
            "api_tokens": _always(services.api_tokens),
            "event_feed": _always(feed),
            "live": _always(live),
            "token_validity": _always(TokenValidity(services.tokens, services.api_tokens)),
            "page": Provide(page_of(Cursors(settings.auth.auth_secret))),
            "server_settings": _always(settings),
            "context": Provide(action_context, sync_to_thread=False),
            "identity": Provide(caller_identity, sync_to_thread=False),
            "client_address": Provide(caller_address, sync_to_thread=False),
        },
        lifespan=[lifespan],
        state=State(
            {
                "stop": stop,
                "root_path": root_path,
                "heartbeats": heartbeats,
                "live": live,
                "enqueuer": enqueuer,
                "journal": meters.journal,
                "redis_kind": connected.address.kind,
            }
        ),
        request_max_body_size=MAX_BODY_BYTES,
        openapi_config=_openapi(),
        debug=False,
        pdb_on_exception=False,
        logging_config=None,
    )
    is_https = settings.auth.is_https
    routed: ASGIApp = EnqueueShortcut(app, middleware)
    if recording is not None:
        routed = _name_request_spans(routed)
    app.asgi_handler = Edge(
        routed,
        root_path=root_path,
        is_https=is_https,
        meters=meters.http,
        stop=stop,
        trusted_proxies=settings.auth.trusted_proxies,
    )
    if recording is not None:
        app.asgi_handler = _trace_requests(app.asgi_handler, recording, root_path)
    return app


async def _copy_to_postgres(settings: ServerSettings, store: Store, stop: asyncio.Event, meters: ServerMeters) -> None:
    """Runs the journal if LEASEFORGE_PG_DSN is set."""
    if meters.journal is None:
        return
    from leaseforge.features.journal.writer import run_journal  # needs the extra `postgres`

    try:
        await run_journal(
            store,
            settings.journal.pg_dsn,
            stop=stop,
            heartbeats=meters.heartbeats,
            progress=meters.journal,
            keep_days=settings.journal.keep_days,
        )
    except Exception as error:
        meters.journal.error = f"the loop crashed ({type(error).__name__}): the server's log has the traceback"
        raise


def _name_request_spans(app: ASGIApp) -> ASGIApp:
    from leaseforge_api.server.request_spans import RouteSpanName  # needs OpenTelemetry

    return RouteSpanName(app)


def _trace_requests(app: ASGIApp, recording: "Recording", root_path: str) -> ASGIApp:
    from leaseforge_api.server.request_spans import RequestSpans  # needs OpenTelemetry

    return RequestSpans(app, recording.tracer, root_path=root_path)


def caller_identity(request: Request[Identity, Any, Any]) -> Identity:
    """The user or token that sent the request. The middleware refuses requests without one."""
    return request.user


def _always(value: T) -> Provide:
    def provide() -> Any:
        return value

    return Provide(provide, sync_to_thread=False)


def _openapi() -> OpenAPIConfig:
    return OpenAPIConfig(
        title="Leaseforge",
        version=VERSION,
        description="Control API of Leaseforge: background jobs on Redis with leases and fencing.",
        security=[{"bearer": []}],
        use_handler_docstrings=True,
        operation_id_creator=operation_id,
        tags=TAGS,
        components=Components(
            security_schemes={"bearer": SecurityScheme(type="http", scheme="bearer", bearer_format="JWT")}
        ),
        openapi_router=NoPages("/api", route_handlers=[]),
    )
