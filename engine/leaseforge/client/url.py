"""Finds Redis for a client that was created without a URL."""

import os
from pathlib import Path

from leaseforge.features.embedded.server import EmbeddedServer
from leaseforge.model.config import EngineSettings, read_settings

DEV_REDIS_FOLDER = Path(".leaseforge/redis")


def find_redis_url() -> str:
    """Returns the URL from the environment, or that of `leaseforge dev` in this folder, or the default of workers.

    Raises SettingsError if a variable is invalid.
    """
    is_set = os.environ.get("LEASEFORGE_REDIS_URL") or os.environ.get("LEASEFORGE_REDIS_URL_FILE")
    # The server need not be up: while `leaseforge dev` restarts, jobs must not go to another Redis.
    if not is_set and os.path.isdir(DEV_REDIS_FOLDER):  # noqa: PTH112 - `is_dir` raises for another user's folder
        return EmbeddedServer(DEV_REDIS_FOLDER).url
    return read_settings(EngineSettings, os.environ).redis_url
