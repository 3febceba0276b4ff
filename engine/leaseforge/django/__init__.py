"""Leaseforge in a Django project: an app, and a backend for Django's tasks framework. See docs/guides/frameworks.md."""

from typing import TYPE_CHECKING, Any

from leaseforge.django.options import task_options

if TYPE_CHECKING:
    from leaseforge.django.adapter import task_job
    from leaseforge.django.backend import Backend
else:

    def __getattr__(name: str) -> Any:
        """Imports the backend at first use, because the app also works without Django's tasks framework."""
        if name not in ("Backend", "task_job"):
            raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
        from leaseforge.django import backend

        return getattr(backend, name)


__all__ = ["Backend", "task_job", "task_options"]
