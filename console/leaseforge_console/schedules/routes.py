"""Routes of the schedules pages."""

from litestar.handlers import HTTPRouteHandler

routes: list[HTTPRouteHandler] = []
