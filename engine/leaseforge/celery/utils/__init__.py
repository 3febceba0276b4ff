"""The helpers that applications import from `celery.utils`."""
