"""Stands for `celery.concurrency`, so that importing it says what to use."""

from leaseforge.celery.unsupported import missing_module

raise missing_module(__name__)
