"""The state that all requests share: settings, templates, static files and caches."""

from functools import lru_cache
from typing import Any

from litestar import Request, Response
from litestar.datastructures import Cookie

from leaseforge_auth.access.queues import Queues
from leaseforge_console.jobs.export_limits import ExportLimiter
from leaseforge_console.settings import ConsoleSettings
from leaseforge_console.web import flash, htmx
from leaseforge_console.web.assets import StaticFiles, asset_dir
from leaseforge_console.web.cache import TimedCache
from leaseforge_console.web.flash import Flash
from leaseforge_console.web.layout import environment_class, read_theme
from leaseforge_console.web.paths import HOME
from leaseforge_console.web.templating import environment

ConsoleRequest = Request[Any, Any, Any]
MAX_LIMITED_CACHES = 64


class Console:
    """One per application. Handlers for signed-in users reach it through `RequestContext`."""

    def __init__(self, settings: ConsoleSettings) -> None:
        self.settings = settings
        self._cache = TimedCache()
        self._limited_cache = lru_cache(MAX_LIMITED_CACHES)(lambda _queues: TimedCache())
        self.exports = ExportLimiter()
        self.static = StaticFiles(asset_dir("static"), root_path=settings.root_path)
        self.cookie_path = f"{settings.root_path}{HOME}"
        self._templates = environment(settings, self.static)
        self._templates.globals.update(settings=settings, environment_class=environment_class(settings.environment))

    def cache_for(self, queues: Queues) -> TimedCache:
        """Returns the cache for data that was read within these queues."""
        return self._cache if queues is None else self._limited_cache(queues)

    def render_text(self, template: str, **variables: object) -> str:
        """Renders a template to a string."""
        return self._templates.get_template(template).render(variables)

    def render_plain(self, request: ConsoleRequest, template: str, page: object, *, status: int = 200) -> Response[str]:
        """Renders a page that needs no session and has no sidebar."""
        return html_response(self.render_text(template, theme=read_theme(request.cookies), page=page), status)

    def render_error_toast(self, text: str, *, status: int, headers: dict[str, str]) -> Response[str]:
        """Answers an htmx request with a toast and leaves the page as it is."""
        response = html_response(self.render_text("layouts/_toast.html", flash=Flash("bad", text)), status)
        response.headers.update(htmx.toast_headers() | headers)
        return response

    def flash_cookie(self, message: Flash, *, csrf_token: str) -> Cookie:
        """Builds the cookie that shows a message on the session's next page."""
        return flash.cookie(message, csrf_token=csrf_token, path=self.cookie_path, secure=self.settings.secure)


def html_response(body: str, status: int = 200) -> Response[str]:
    """An HTML response that is never cached, because pages hold private data."""
    headers = {"Cache-Control": "no-store", "Vary": "HX-Request"}
    return Response(body, status_code=status, media_type="text/html", headers=headers)
