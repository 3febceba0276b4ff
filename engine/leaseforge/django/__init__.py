"""A backend for Django's tasks framework. See docs/frameworks.md."""

from leaseforge.django.backend import Backend

__all__ = ["Backend"]
