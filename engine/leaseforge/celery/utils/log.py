"""Loggers. The worker adds the running job to the lines of every logger."""

from logging import Logger, getLogger
from typing import TYPE_CHECKING

from leaseforge.celery import signals
from leaseforge.celery.unsupported import refuse_names

get_logger = getLogger
_task_loggers: set[Logger] = set()


def get_task_logger(name: str | None = None) -> Logger:
    """Returns an ordinary logger. If `after_setup_task_logger` has a receiver, it is a child of `celery.task`."""
    logger = getLogger(name)
    if logger.name not in ("root", "celery", "celery.task"):  # they would become their own ancestors
        _task_loggers.add(logger)
        if signals.after_setup_task_logger.receivers:
            logger.parent = getLogger("celery.task")
    return logger


def adopt_task_loggers() -> Logger:
    """Returns the logger `celery.task`, now the parent of the task loggers that exist."""
    parent = getLogger("celery.task")
    for logger in _task_loggers:
        logger.parent = parent
    return parent


if not TYPE_CHECKING:
    __getattr__ = refuse_names(__name__, {})
