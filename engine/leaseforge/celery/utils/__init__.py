"""The helpers that applications import from `celery.utils`."""

from typing import TYPE_CHECKING

from leaseforge.celery.unsupported import refuse_names

if not TYPE_CHECKING:
    __getattr__ = refuse_names(__name__, {})
