"""Routes of the search pages."""

from leaseforge_console.pages import find

routes = [find.find, find.look_up]
