"""Loggers. The worker adds the running job to the lines of every logger."""

from logging import getLogger

get_logger = get_task_logger = getLogger
