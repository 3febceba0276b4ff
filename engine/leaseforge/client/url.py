"""Finds Redis for a client that was created without a URL."""

import os
from pathlib import Path

from leaseforge.features.embedded.server import EmbeddedServer
from leaseforge.model.config import EngineSettings, read_settings
from leaseforge.model.mistakes import warn_once
from leaseforge.model.redis_url import parse_redis_url
from leaseforge.model.setting_names import warn_of_misspelled_settings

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


def warn_if_ignored(worker_url: str) -> None:
    """Warns if only `configure` names a Redis, because `leaseforge worker` then uses another one."""
    if configured_url and not has_url_variable() and not parse_redis_url(worker_url).has_database_of(configured_url):
        warn_once("The worker ignores configure(url=...), and uses the default Redis. Set LEASEFORGE_REDIS_URL")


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
