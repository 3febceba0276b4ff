"""Celery's API on Leaseforge. Write `from leaseforge.celery import Celery, shared_task` in place of `from celery ...`.

It translates calls to the public API of Leaseforge, and does not need Celery. docs/guides/migrating.md lists what
differs.
"""

from typing import TYPE_CHECKING

from leaseforge.celery import exceptions, signals, states
from leaseforge.celery.app import Celery, shared_task
from leaseforge.celery.canvas import Signature, group, signature
from leaseforge.celery.current import current_app, current_task
from leaseforge.celery.result import AsyncResult
from leaseforge.celery.schedules import crontab
from leaseforge.celery.task import Task
from leaseforge.celery.unsupported import refuse_names

__all__ = [
    "AsyncResult",
    "Celery",
    "Signature",
    "Task",
    "crontab",
    "current_app",
    "current_task",
    "exceptions",
    "group",
    "shared_task",
    "signals",
    "signature",
    "states",
]

if not TYPE_CHECKING:
    __getattr__ = refuse_names(__name__)
