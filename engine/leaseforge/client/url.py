"""Finds Redis for a client that was created without a URL."""

import os
from pathlib import Path

from leaseforge.common.config import EngineSettings, read_settings
from leaseforge.common.redis_url import parse_redis_url
from leaseforge.common.setting_names import warn_of_misspelled_settings
from leaseforge.features.embedded.server import EmbeddedServer
from leaseforge.model.errors import FieldProblem, SettingsError

DEV_REDIS_FOLDER = Path(".leaseforge/redis")

configured_url: str | None = None
"""Set by `configure`."""
test_url: str | None = None
"""Set by the test fixtures."""


def chosen_url() -> str | None:
    """Returns the URL of a test, or that of `configure`."""
    return test_url or configured_url


def has_url_variable() -> bool:
    """Returns whether the environment names a Redis."""
    return bool(os.environ.get("LEASEFORGE_REDIS_URL") or os.environ.get("LEASEFORGE_REDIS_URL_FILE"))


def has_dev_redis() -> bool:
    """Returns whether `leaseforge dev` keeps its Redis in the current folder."""
    return os.path.isdir(DEV_REDIS_FOLDER)  # noqa: PTH112 -- `Path.is_dir` would raise for another user's folder


def choose_worker_url(environment_url: str) -> str:
    """Returns the Redis of `leaseforge worker`, after it has imported its tasks.

    Raises SettingsError if the environment and `configure` name different databases. Their credentials may differ.
    """
    if not configured_url:
        return environment_url
    if not has_url_variable():
        return configured_url
    address = parse_redis_url(environment_url)
    if not address.has_database_of(configured_url):
        problem = (
            f"the worker would use {address}, but your code sends jobs to {parse_redis_url(configured_url)}. "
            "Set this variable to that Redis, or remove the URL from configure(url=...) or Django's TASKS"
        )
        raise SettingsError([FieldProblem("LEASEFORGE_REDIS_URL", problem)])
    return environment_url


def find_redis_url() -> str:
    """Returns the chosen URL, or that of the environment or of `leaseforge dev` in this folder, or the default.

    Raises SettingsError if a variable is invalid.
    """
    warn_of_misspelled_settings()
    if url := chosen_url():
        return url
    # The server need not be up: while `leaseforge dev` restarts, jobs must not go to another Redis.
    if not has_url_variable() and has_dev_redis():
        return EmbeddedServer(DEV_REDIS_FOLDER).url
    return read_settings(EngineSettings, os.environ).redis_url
