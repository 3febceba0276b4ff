"""Routes of the audit pages."""

from leaseforge_console.pages import audit

routes = [audit.show_audit, audit.export_audit]
