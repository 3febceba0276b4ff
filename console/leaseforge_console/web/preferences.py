"""Preferences: the time zone of an account, and the theme and keyboard shortcuts of a browser."""

from datetime import UTC
from functools import cache
from typing import Any
from zoneinfo import ZoneInfo, available_timezones

from litestar import Request, Response, get, post
from litestar.exceptions import ValidationException
from litestar.types import ASGIApp, Receive, Scope, Send

from leaseforge_auth.access.route_access import any_identity
from leaseforge_auth.accounts.store import set_time_zone
from leaseforge_console.formatting.filters import TIME_ZONE
from leaseforge_console.web.console import ConsoleRequest
from leaseforge_console.web.context import Ctx, RequestContext
from leaseforge_console.web.forms import read_form
from leaseforge_console.web.layout import KEYS_COOKIE, THEME_COOKIE, THEMES, PageInfo
from leaseforge_console.web.paths import ACCOUNT

ZONE_COOKIE = "leaseforge-zone"
"""The time zone of the browser. zone.js sets it."""
_YEAR_S = 365 * 86_400


@cache
def _time_zones() -> frozenset[str]:
    return frozenset(name for name in available_timezones() if "/" in name) | {"UTC"}


def time_zone_middleware(app: ASGIApp) -> ASGIApp:
    """Makes the time filters use the time zone of the account, or else that of the browser, or else UTC.

    A submitted form is read and answered in the zone in which it was shown.
    """

    async def handle(scope: Scope, receive: Receive, send: Send) -> None:
        request: ConsoleRequest = Request(scope, receive)
        user = scope.get("user")
        shown = (await read_form(request)).text("zone") if user and request.method == "POST" else ""
        name = shown or (user and user.time_zone) or request.cookies.get(ZONE_COOKIE, "UTC")
        previous = TIME_ZONE.set(ZoneInfo(name) if name != "UTC" and name in _time_zones() else UTC)
        try:
            await app(scope, receive, send)
        finally:
            TIME_ZONE.reset(previous)

    return handle


@get("/time-zone", **any_identity())
async def show_time_zones(ctx: Ctx) -> Response[str]:
    """Shows the time zone dialog."""
    options = [(name, name.replace("_", " ")) for name in sorted(_time_zones())]
    return await ctx.render_dialog("layouts/time_zone.html", options, PageInfo("Time zone", "account"))


@post("/time-zone", **any_identity())
async def save_time_zone(ctx: Ctx) -> Response[Any]:
    """Saves the time zone in the account."""
    name = (await ctx.form()).text("time_zone")
    if name not in _time_zones():
        raise ValidationException("choose a time zone from the list")
    await ctx.store.run(set_time_zone(ctx.user, name))
    return ctx.redirect(ctx.page_behind_dialog(ACCOUNT), f"Time zone set to {name}.")


@post("/theme", **any_identity())
async def save_theme(ctx: Ctx) -> Response[Any]:
    """Saves the theme in a cookie."""
    theme = (await ctx.form()).text("theme")
    if theme not in THEMES:
        raise ValidationException("theme must be light, dark or auto")
    return _with_cookie(ctx, ctx.redirect(ctx.current_page()), THEME_COOKIE, theme)


@post("/keys", **any_identity())
async def save_shortcuts(ctx: Ctx) -> Response[Any]:
    """Turns single-key shortcuts on or off (WCAG 2.1.4)."""
    keys = (await ctx.form()).text("keys")
    if keys not in ("on", "off"):
        raise ValidationException("keys must be on or off")
    return _with_cookie(ctx, ctx.redirect(ctx.current_page(), f"Single-key shortcuts are {keys}."), KEYS_COOKIE, keys)


def _with_cookie(ctx: RequestContext, response: Response[Any], name: str, value: str) -> Response[Any]:
    response.set_cookie(
        name, value, max_age=_YEAR_S, path=ctx.console.cookie_path, secure=ctx.console.settings.secure, httponly=True
    )
    return response


routes = [show_time_zones, save_time_zone, save_theme, save_shortcuts]
