"""Says how other commands can use the Redis and the secret of `leaseforge dev`.

They do not use these by themselves, because a forgotten folder must not redirect a production worker.
"""

import shlex

from leaseforge.client.url import DEV_REDIS_FOLDER, has_dev_redis, has_url_variable
from leaseforge.features.embedded.server import EmbeddedServer
from leaseforge.model.errors import SettingsError, StoreUnavailable


def advise_on_exports(error: Exception) -> str:
    """Returns the exports if `dev` has run in this folder and the command lacked a Redis or a secret. Else ''."""
    lacks_redis = not has_url_variable() and any(
        isinstance(each, StoreUnavailable) for each in (error, error.__cause__)
    )
    lacks_secret = isinstance(error, SettingsError) and any(
        problem.field == "LEASEFORGE_AUTH_SECRET" and problem.message.startswith("is required")
        for problem in error.problems
    )
    if not (lacks_redis or lacks_secret) or not has_dev_redis():
        return ""
    redis = EmbeddedServer(DEV_REDIS_FOLDER)
    url, secret_file = shlex.quote(redis.url), shlex.quote(str(redis.data_dir.with_name("auth-secret")))
    return (
        "To use the Redis and the secret of `leaseforge dev` in this folder, run:\n"
        f"export LEASEFORGE_REDIS_URL={url} LEASEFORGE_AUTH_SECRET_FILE={secret_file}"
    )
