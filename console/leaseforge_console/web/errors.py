"""Shows errors as pages, or as a toast for requests of htmx, which would put a page inside a table."""

from dataclasses import dataclass
from http import HTTPStatus
from typing import Any

import structlog
from litestar import Response
from litestar.response import Redirect

from leaseforge.model import errors
from leaseforge.observability import log_events
from leaseforge_api.errors import REPEAT_ADVICE, ErrorKind, error_headers, error_message, kind_for
from leaseforge_auth import errors as auth
from leaseforge_auth.access.route_access import is_event_stream
from leaseforge_auth.oidc.errors import SsoError
from leaseforge_auth.sessions.cookies import session_cookie
from leaseforge_auth.sessions.csrf import SAFE_METHODS
from leaseforge_console.login.views import sso_error_page
from leaseforge_console.web import htmx
from leaseforge_console.web.console import Console, ConsoleRequest
from leaseforge_console.web.paths import HOME, local_path, login_path

_OUTAGE_ADVICE = {
    "single": (
        "Try again in a moment. If this lasts, check that Redis is running and that its disk is not full. "
        "Repeating a request is safe."
    ),
    "sentinel": (
        "The server cannot use the primary. A failover usually takes less than a minute. "
        "If this lasts, check that a replica and most Sentinels are running. Repeating a request is safe."
    ),
    "cluster": (
        "The server cannot use part or all of the cluster. A failover usually takes less than a minute. "
        "If this lasts, find the failed primary with CLUSTER NODES and start it. Repeating a request is safe."
    ),
}
_REPLICAS_ADVICE = (
    "Too few Redis replicas are in sync. Check them and min-replicas-to-write. "
    "Then check whether your change took effect."
)

log = structlog.get_logger()


@dataclass(frozen=True, slots=True)
class ErrorPage:
    """An error page. `advice` says what to do; `reference` is the request id in the log."""

    status: int
    title: str
    subject: str
    advice: str
    reference: str
    can_retry: bool
    is_forbidden: bool = False


def respond(console: Console, request: ConsoleRequest, error: Exception, reference: str) -> Response[Any]:
    """Renders any exception of a console route. Without a session, redirects to the login page."""
    if isinstance(error, auth.NotAuthenticated):
        return _to_login(console, request)
    if isinstance(error, SsoError):
        sso_page = sso_error_page(error, reference)
        refused = console.render_plain(request, "login/sso_error.html", sso_page, status=sso_page.status)
        refused.headers.update(error_headers(error))
        return refused
    kind = kind_for(request, error)
    status, title, advice = kind.status, kind.title, _advice(error, kind)
    if type(error) is errors.StoreUnavailable:
        advice = _OUTAGE_ADVICE.get(request.app.state.redis_kind, advice)
    elif isinstance(error, errors.ReplicasUnavailable):
        advice = _REPLICAS_ADVICE
    if status == HTTPStatus.INTERNAL_SERVER_ERROR:
        log.error(log_events.CONSOLE_PAGE_FAILED, request_id=reference, exc_info=error)
    headers = error_headers(error)
    if is_event_stream(request):
        # live.js shows the state of the connection and retries.
        return Response(b"", status_code=status, headers=headers)
    if htmx.is_htmx(request):
        return console.render_error_toast(_sentence(title, advice, reference), status=status, headers=headers)
    can_retry = request.method == "GET" and status == HTTPStatus.SERVICE_UNAVAILABLE
    subject = error.job_id if isinstance(error, errors.JobNotFound) else ""
    shown = reference if status >= HTTPStatus.INTERNAL_SERVER_ERROR else ""
    page = ErrorPage(
        status, title, subject, advice, shown, can_retry, is_forbidden=isinstance(error, auth.NotPermitted)
    )
    response = console.render_plain(request, "layouts/error.html", page, status=status)
    response.headers.update(headers)
    return response


def _advice(error: Exception, kind: ErrorKind) -> str:
    """Advice for the user, or the exception's own message as a sentence."""
    if kind.advice or kind.hides_message:
        # The console's forms send their own idempotency key.
        return kind.advice.replace(REPEAT_ADVICE, "The request may have taken effect. Repeating it is safe.")
    message = error_message(error)
    return f"{message[:1].upper()}{message[1:]}."


def _sentence(title: str, advice: str, reference: str) -> str:
    return f"{title}. {advice} Reference {reference}." if advice else f"{title}. Reference {reference}."


def _to_login(console: Console, request: ConsoleRequest) -> Response[Any]:
    """Redirects to the login page, which returns to the current page and reports an action that was not run."""
    root_path = console.settings.root_path
    undone = request.method not in SAFE_METHODS and request.scope["path"] != f"{HOME}/logout"
    if htmx.is_htmx(request) or is_event_stream(request):
        # Only a page that was opened with a session sends these.
        target = root_path + login_path(htmx.current_page(request, root_path), undone=undone, expired=True)
        return Response(b"", status_code=401, headers={"HX-Redirect": target})
    query = request.url.query
    requested = request.scope["path"] + (f"?{query}" if query else "")
    back = local_path(requested) if request.method == "GET" else htmx.current_page(request, root_path)
    if back and back.startswith(f"{HOME}/live"):
        back = HOME
    cookie = session_cookie(is_secure=console.settings.secure, root_path=root_path, max_age_s=0)
    had_session = cookie.name in request.cookies and request.method in SAFE_METHODS
    return Redirect(root_path + login_path(back, undone=undone, expired=had_session), status_code=htmx.SEE_OTHER)
