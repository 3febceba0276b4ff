"""Routes of the API reference pages."""

from leaseforge_console.pages import api

routes = [api.show_api, api.send_openapi]
