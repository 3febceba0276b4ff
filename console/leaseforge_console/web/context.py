"""The request context: the signed-in user, the store, and the ways to respond."""

import secrets
from dataclasses import dataclass, replace
from datetime import UTC, datetime
from functools import partial
from typing import Any
from urllib.parse import quote

from litestar import Response, get
from litestar.di import NamedDependency
from litestar.params import FromQuery

from leaseforge.store.async_store import Store
from leaseforge_api.action_access import action_context, reader_of
from leaseforge_api.dependencies import StoreDep
from leaseforge_auth.access.identity import Identity
from leaseforge_auth.access.permissions import Permission
from leaseforge_auth.access.queues import ALL_QUEUES
from leaseforge_auth.access.route_access import any_identity, is_event_stream
from leaseforge_auth.audit.action import action_of, written_action
from leaseforge_auth.errors import QueueNotPermitted
from leaseforge_console.web import flash, htmx
from leaseforge_console.web.cache import TimedCache
from leaseforge_console.web.console import Console, ConsoleRequest, html_response
from leaseforge_console.web.flash import Flash, Link
from leaseforge_console.web.forms import FormData, read_form
from leaseforge_console.web.layout import (
    KEYS_COOKIE,
    Layout,
    PageInfo,
    find_abandoned_jobs,
    read_theme,
    sidebar,
    visible_incidents,
)
from leaseforge_console.web.live import SNAPSHOT_ONLY, LivePage, stream_updates
from leaseforge_console.web.paths import HOME
from leaseforge_control.actions.context import ActionContext
from leaseforge_control.live.poller import Live
from leaseforge_control.live.snapshot import Snapshot
from leaseforge_control.live.snapshot_cache import limit_snapshot
from leaseforge_control.reads.reader import Reader
from leaseforge_control.reads.visibility import limit

ACTION_COOKIE = "leaseforge-action"
"""A random id of the browser's last action. Another server process learns from it that its cache is outdated."""
ACTION_COOKIE_S = 30
"""Longer than `Live` caches anything."""


@dataclass(frozen=True, slots=True)
class RequestContext:
    """The dependency `ctx` of every route that needs a session. Templates get the variables `page` and `layout`."""

    request: ConsoleRequest
    console: Console
    store: Store
    live: Live

    @property
    def identity(self) -> Identity:
        """The signed-in user with roles and permissions."""
        identity: Identity = self.request.user
        return identity

    @property
    def user(self) -> str:
        """The username."""
        return self.identity.username

    @property
    def reader(self) -> Reader:
        """Reads jobs, steps, schedules and operations as the user may see them."""
        return reader_of(self.request)

    @property
    def cache(self) -> TimedCache:
        """The cache that all users with the same queues share."""
        return self.console.cache_for(self.identity.queues)

    @property
    def action(self) -> ActionContext:
        """The first argument of the functions in `leaseforge_control.actions`."""
        refresh_pages = partial(self.live.refresh, self.request.auth)
        return replace(action_context(self.request), refresh_pages=refresh_pages)

    async def snapshot(self, queue: str | None = None) -> Snapshot:
        """Returns the user's queues with workers and open incidents. Raises QueueNotPermitted for another `queue`.

        A GET request uses the cache, unless that lacks `queue`.
        """
        self.identity.require_queues(*filter(None, [queue]))
        if self.request.method == "GET":
            cached = await self.live.cached_snapshot()
            if not queue or any(info.name == queue for info in cached.queues):
                return await limit_snapshot(self.store, cached)
        return await self.fresh_snapshot()

    async def fresh_snapshot(self) -> Snapshot:
        """Does the same without the cache."""
        return await limit_snapshot(self.store, await self.live.snapshot())

    async def layout_snapshot(self) -> Snapshot | None:
        """Reads the snapshot for sidebar and bell, if the user may see it."""
        return await self.snapshot() if self.identity.can(Permission.QUEUES_READ) else None

    async def form(self) -> FormData:
        """Reads the submitted form."""
        return await read_form(self.request)

    async def read_seen(self) -> str:
        """Reads the field `seen` of edits.py. A switch and the button of a toast have it in their address."""
        return (await self.form()).text("seen") or self.request.query_params.get("seen", "")

    async def explain_refusal(self, error: QueueNotPermitted) -> str:
        """Audits a refusal that the page shows beside a field, and returns its text."""
        await self.request.app.state.audit_refusal(error, self.request.scope)
        subject = "all queues" if error.queue == ALL_QUEUES else error.queue
        subject += f", the queue of the task {error.task}" if error.task else ""
        return f"You have no access to {subject} (your queues: {', '.join(self.identity.queues or ())})."

    def audit_link(self) -> Link | None:
        """The link to the audit entry of this request, if the user may read it."""
        action = written_action(self.request)
        if action is None or not self.identity.can(Permission.AUDIT_READ):
            return None
        return Link("Audit entry", f"/audit?id={action.id}")

    async def render(
        self,
        template: str,
        page: object,
        info: PageInfo,
        snapshot: Snapshot | None = None,
        *,
        status: int = 200,
        message: Flash | None = None,
    ) -> Response[str]:
        """Renders a page without live regions. Pass `snapshot` if you have one, to save a read."""
        layout = self._layout(info, snapshot or await self.layout_snapshot())
        return self._respond(template, page, layout, status, message)

    async def render_live(
        self,
        template: str,
        live_page: LivePage,
        *,
        snapshot: Snapshot | None = None,
        status: int = 200,
        message: Flash | None = None,
    ) -> Response[Any]:
        """Renders a page, or streams its live regions if the request asks for events. Raises TooManyStreams."""
        topic = replace(live_page.topic, queues=self.identity.queues)

        def build(current: Snapshot, shared: object) -> object:
            return live_page.build(current, limit(self.identity, shared))

        def render_update(current: Snapshot, data: object) -> str:
            return self._render_text(template, build(current, data), self._layout(live_page.info, current))

        if is_event_stream(self.request):
            return stream_updates(self.live.subscribe(topic, user=self.user, session=self.request.auth), render_update)
        snapshot = snapshot or await self.snapshot()
        page = build(snapshot, await topic.load(self.store, snapshot, *topic.args))
        layout = self._layout(live_page.info, snapshot, is_live=self.request.method == "GET")
        return self._respond(template, page, layout, status, message)

    async def render_dialog(
        self, template: str, page: object, info: PageInfo, snapshot: Snapshot | None = None, *, status: int = 200
    ) -> Response[str]:
        """Renders a dialog. In answer to a submitted dialog, an error status keeps it open with the new content."""
        response = await self.render(template, page, info, snapshot, status=status)
        if status >= 400:
            response.headers.update(htmx.replace_headers())
        return response

    def render_fragment(self, template: str, page: object) -> Response[str]:
        """Renders a part of a page for htmx."""
        return html_response(self._render_text(template, page, self._layout(PageInfo("", ""), None)))

    def redirect(
        self, path: str, message: str | Flash = "", *, link: Link | None = None, csrf_token: str = ""
    ) -> Response[Any]:
        """Redirects to a path that starts with /console, and shows a toast there.

        Pass `csrf_token` if the request has replaced the session.
        """
        cookies = []
        if message:
            toast = self._with_audit_link(Flash("good", message, link) if isinstance(message, str) else message)
            cookies.append(self.console.flash_cookie(toast, csrf_token=csrf_token or self.identity.csrf_token))
        return self._with_action_cookie(htmx.redirect(self.request, self.console.settings.root_path, path, cookies))

    def refuse(self, path: str, message: str) -> Response[Any]:
        """Redirects with an error toast, and marks the audit entry as refused."""
        action_of(self.request).refused()
        return self.redirect(path, Flash("bad", message))

    def current_page(self) -> str:
        """The page that sent this request, or the overview if unknown."""
        return htmx.current_page(self.request, self.console.settings.root_path) or HOME

    def page_behind_dialog(self, fallback: str) -> str:
        """The page on which the dialog was opened, or `fallback` if the dialog was a full page."""
        page = htmx.current_page(self.request, self.console.settings.root_path)
        return page if page and page.partition("?")[0] != self.request.scope["path"] else fallback

    def _layout(self, info: PageInfo, snapshot: Snapshot | None, *, is_live: bool = False) -> Layout:
        visible = snapshot if self.identity.can(Permission.QUEUES_READ) else None
        return Layout(
            title=info.title,
            identity=self.identity,
            now=snapshot.now if snapshot else datetime.now(UTC),
            sidebar=sidebar(
                visible, info.section, self.identity, self.live.waits.last_total(visible) if visible else 0
            ),
            bell=visible_incidents(visible, self.identity) if visible else (),
            stream_path=None if is_live else f"/live?section={quote(info.section)}",
            has_shortcuts=self.request.cookies.get(KEYS_COOKIE) != "off",
            abandoned_jobs=find_abandoned_jobs(snapshot) if snapshot else frozenset(),
        )

    def _render_text(self, template: str, page: object, layout: Layout) -> str:
        return self.console.render_text(template, page=page, layout=layout, theme=read_theme(self.request.cookies))

    def _respond(
        self, template: str, page: object, layout: Layout, status: int, message: Flash | None
    ) -> Response[str]:
        pending = flash.read(self.request.cookies.get(flash.COOKIE), csrf_token=self.identity.csrf_token)
        flashes = (*pending, self._with_audit_link(message)) if message else pending
        response = html_response(self._render_text(template, page, replace(layout, flashes=flashes)), status)
        if pending:
            response.set_cookie(flash.removed(path=self.console.cookie_path, secure=self.console.settings.secure))
        return self._with_action_cookie(response)

    def _with_action_cookie(self, response: Response[Any]) -> Response[Any]:
        if self.request.method == "POST":
            path, secure = self.console.cookie_path, self.console.settings.secure
            response.set_cookie(
                ACTION_COOKIE, secrets.token_hex(8), max_age=ACTION_COOKIE_S, path=path, secure=secure, httponly=True
            )
        return response

    def _with_audit_link(self, message: Flash) -> Flash:
        return replace(message, entry=self.audit_link())


Ctx = NamedDependency[RequestContext]


async def provide_context(
    request: ConsoleRequest, console: NamedDependency[Console], store: StoreDep, live: NamedDependency[Live]
) -> RequestContext:
    """Provides the dependency `ctx`. Clears the cached snapshot once for each action of the user."""

    async def refresh() -> None:
        live.refresh(request.auth)

    if action_id := request.cookies.get(ACTION_COOKIE):
        await console.cache_for(None).get((ACTION_COOKIE, action_id), refresh, ttl_s=ACTION_COOKIE_S)
    return RequestContext(request, console, store, live)


@get("/live", **any_identity())
async def stream_layout(ctx: Ctx, section: FromQuery[str] = "") -> Response[Any]:
    """Updates sidebar and bell on pages without live regions. It also lets them notice that the session has ended."""
    return await ctx.render_live("layouts/app.html", LivePage(SNAPSHOT_ONLY, PageInfo("", section), lambda *_: None))
