"""The routes below /api."""

from litestar import Router

from leaseforge_api.alerts.routes import alerts_router
from leaseforge_api.audit.routes import audit_router
from leaseforge_api.auth.oidc_routes import oidc_router
from leaseforge_api.auth.routes import auth_router
from leaseforge_api.batches.routes import batches_router
from leaseforge_api.bulk.routes import bulk_router
from leaseforge_api.dead.routes import dead_router
from leaseforge_api.delayed.routes import delayed_router
from leaseforge_api.events.routes import events_router
from leaseforge_api.incidents.routes import incidents_router
from leaseforge_api.jobs.action_routes import job_actions_router
from leaseforge_api.jobs.family_routes import job_family_router
from leaseforge_api.jobs.history_routes import job_history_router
from leaseforge_api.jobs.list_routes import job_lists_router
from leaseforge_api.jobs.routes import jobs_router
from leaseforge_api.leases.routes import leases_router
from leaseforge_api.metrics.routes import metrics_router
from leaseforge_api.openapi.routes import openapi_router
from leaseforge_api.queues.routes import queues_router
from leaseforge_api.schedules.routes import schedules_router
from leaseforge_api.server.bodies import JsonBody
from leaseforge_api.server.query_check import QueryCheck
from leaseforge_api.steps.routes import steps_router
from leaseforge_api.streams.routes import streams_router
from leaseforge_api.system.routes import system_router
from leaseforge_api.tokens.routes import tokens_router
from leaseforge_api.users.routes import users_router
from leaseforge_api.users.session_routes import sessions_router
from leaseforge_api.workers.routes import workers_router
from leaseforge_auth.access.route_access import AUTH


def create_api_router() -> Router:
    """Joins the routers of all areas. They accept only bearer tokens."""
    return Router(
        "/api",
        route_handlers=[
            alerts_router,
            audit_router,
            auth_router,
            bulk_router,
            schedules_router,
            delayed_router,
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
            steps_router,
            streams_router,
            system_router,
            tokens_router,
            users_router,
            workers_router,
        ],
        dto=JsonBody,
        opt={AUTH: "bearer"},
        before_request=QueryCheck().check,
    )
