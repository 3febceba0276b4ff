"""The console's routes, and the server application: API and console together."""

from typing import TYPE_CHECKING, Any

import structlog
from litestar import Litestar, Request, Response, Router, get
from litestar.di import Provide
from litestar.response import Redirect

from leaseforge.store.async_store import Store
from leaseforge_api.app import Pages, create_app
from leaseforge_api.settings import ServerSettings
from leaseforge_api.version import VERSION
from leaseforge_auth.access.route_access import AUTH, public
from leaseforge_console import errors
from leaseforge_console.console import Console
from leaseforge_console.pages import (
    account,
    api,
    audit,
    dead,
    delayed,
    export,
    find,
    job,
    job_actions,
    job_content,
    job_edit,
    job_history,
    job_reveal,
    jobs,
    live,
    login,
    metrics,
    new_job,
    operation_request,
    operation_steps,
    operations,
    overview,
    own_tokens,
    preferences,
    queue,
    queue_pause,
    queue_settings,
    queues,
    saved_views,
    static,
    still,
    system,
    tokens,
    user_access,
    users,
    worker,
    workers,
)
from leaseforge_console.pages.asked import asked_jobs
from leaseforge_console.pages.look import read_look
from leaseforge_console.paths import HOME
from leaseforge_console.settings import ConsoleSettings
from leaseforge_console.visit import visit_of

if TYPE_CHECKING:
    from leaseforge.observability.tracing.sdk import Recording

_PAGES = [
    overview.show_overview,
    queues.show_queues,
    queue_pause.confirm_pause,
    queue_pause.pause_queue,
    queue_pause.confirm_resume,
    queue_pause.resume_queue,
    queues.confirm_purge,
    queues.purge_queue,
    queue.show_queue,
    queue_settings.show_settings,
    queue_settings.review_settings,
    queue_settings.change_settings,
    new_job.ask_for_job,
    new_job.make_job,
    job.show_job,
    job_actions.retry_job,
    job_actions.promote_now,
    job_actions.confirm_requeue,
    job_actions.requeue_job,
    job_actions.confirm_cancel_job,
    job_actions.cancel_live_job,
    job_actions.confirm_delete,
    job_actions.delete_job,
    job_actions.confirm_restore,
    job_actions.restore_job,
    job_edit.edit_payload,
    job_edit.show_changes,
    job_edit.retry_edited,
    job_reveal.ask_to_reveal,
    job_reveal.reveal_job,
    job_content.download_payload,
    job_content.download_result,
    jobs.show_jobs,
    job_history.show_history,
    delayed.show_delayed,
    delayed.promote_job,
    delayed.confirm_cancel,
    delayed.cancel_job,
    dead.show_groups,
    dead.show_jobs,
    dead.mark_known,
    dead.retry_dead,
    dead.confirm_delete_dead,
    dead.delete_dead,
    dead.confirm_purge_dead,
    dead.purge_dead,
    operations.show_operations,
    operation_request.ask_anew,
    operation_request.ask_for_operation,
    operations.show_operation,
    operation_steps.run_operation,
    operation_steps.pause_operation,
    operation_steps.discard_operation,
    operation_steps.confirm_abort,
    operation_steps.abort_operation,
    workers.show_workers,
    worker.show_worker,
    worker.quiet_worker,
    worker.resume_worker,
    worker.confirm_stop,
    worker.stop_worker,
    metrics.show_metrics,
    system.show_system,
    find.find,
    api.show_api,
    api.send_openapi,
    find.look_up,
    export.export_jobs,
    export.export_delayed,
    export.export_dead,
    saved_views.show_views,
    saved_views.keep_view,
    saved_views.give_name,
    saved_views.forget_view,
    audit.show_audit,
    audit.export_audit,
    account.show_account,
    account.change_password,
    account.end_session,
    account.confirm_logout,
    account.log_out_everywhere,
    own_tokens.ask_for_token,
    own_tokens.make_token,
    own_tokens.confirm_revoke,
    own_tokens.revoke_token,
    users.show_users,
    users.ask_for_user,
    users.make_user,
    users.show_user,
    users.change_roles,
    users.enable_user,
    users.end_session,
    user_access.confirm_disable,
    user_access.disable_user,
    user_access.confirm_password,
    user_access.make_password,
    user_access.confirm_logout,
    user_access.log_out_everywhere,
    user_access.confirm_delete,
    user_access.delete_user,
    tokens.show_tokens,
    tokens.confirm_revoke,
    tokens.revoke_token,
    preferences.choose_theme,
    preferences.switch_keys,
    login.show_login,
    login.log_in,
    login.log_out,
    live.watch_overview,
    still.watch_still,
    live.watch_queues,
    live.watch_queue,
    live.watch_job,
    live.watch_jobs,
    live.watch_delayed,
    live.watch_dead_groups,
    live.watch_dead_jobs,
    live.watch_operations,
    live.watch_operation,
    live.watch_workers,
    live.watch_worker,
    live.watch_metrics,
    live.watch_system,
]


def create_server_app(
    settings: ServerSettings, store: Store | None = None, *, recording: "Recording | None" = None
) -> Litestar:
    """The application that `leaseforge server` runs: the API and the console. Parameters as for `create_app`."""
    pages = build_pages(
        ConsoleSettings(
            version=VERSION,
            root_path=settings.auth.root_path,
            environment=settings.http.environment,
            secure=settings.auth.is_https,
            trace_url=settings.http.trace_url,
            has_journal=bool(settings.journal.pg_dsn),
        )
    )
    return create_app(settings, store, pages=pages, recording=recording)


def build_pages(settings: ConsoleSettings) -> Pages:
    """The console under /console, its static files, and a redirect from `/`. Reads templates and static files once."""
    console = Console(settings)

    def answer_error(request: Request[Any, Any, Any], error: Exception) -> Response[Any]:
        reference = structlog.contextvars.get_contextvars().get("request_id", "")
        return errors.respond(console, request, error, reference)

    @get("/", **public())
    async def redirect_to_console() -> Redirect:
        return Redirect(settings.root_path + HOME, status_code=302)

    pages = Router(HOME, route_handlers=_PAGES, opt={AUTH: "session"}, exception_handlers={Exception: answer_error})
    router = Router(
        "/",
        route_handlers=[redirect_to_console, static.send_static, pages],
        dependencies={
            "console": Provide(lambda: console, sync_to_thread=False, use_cache=True),
            "visit": Provide(visit_of),
            "asked": Provide(asked_jobs),
            "look": Provide(read_look),
        },
        include_in_schema=False,
    )
    return Pages(HOME, router, answer_error)
