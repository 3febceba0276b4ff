"""Routes of the overview pages."""

from leaseforge_console.pages import overview

routes = [overview.show_overview]
