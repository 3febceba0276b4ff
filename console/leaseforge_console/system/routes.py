"""Routes of the system pages."""

from leaseforge_console.pages import system

routes = [system.show_system]
