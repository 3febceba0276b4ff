"""Warns of environment variables that look like settings, but are not.

The names are listed here, because a process imports only its own settings. A test compares them with the declarations.
"""

import difflib
import os
import re
from functools import cache

from leaseforge.common.warn import warn_once

PREFIX = "LEASEFORGE_"
_PLAIN = """
    ADMIN_USER ALERT_PRIVATE_HOSTS API_ADDR API_URL AUDIT_KEEP AUTH_TTL BATCH_SIZE BREAK_GLASS DEMO_LOAD
    DRAIN_SECONDS EAGER EAGER_COPIES_VARIABLES ENVIRONMENT GATEWAY_ADDR GATEWAY_AUTH GATEWAY_CLIENT_CA
    GATEWAY_TLS_CERT GATEWAY_TLS_KEY JOURNAL_KEEP LEASE_SECONDS LOG_FORMAT LOG_LEVEL LOG_TRACEBACKS MAX_RETRY_DELAY
    METRICS_ADDR OIDC_ADMIN_EMAILS OIDC_ADMIN_GROUPS OIDC_ALLOWED_HOSTS OIDC_CLIENT_ID OIDC_DEFAULT_ROLE
    OIDC_END_SESSION OIDC_GROUPS_CLAIM OIDC_ISSUER OIDC_LOGIN_INTERVAL OIDC_OPERATOR_EMAILS OIDC_OPERATOR_GROUPS
    OIDC_PROVIDER_NAME OIDC_QUEUE_GROUPS OIDC_REDIRECT_URL OIDC_RETURN_URLS OIDC_SCOPES OIDC_TRUST_EMAIL
    PASSWORD_LOGIN RELEASE RETRY_DELAY ROOT_PATH SESSION_IDLE SESSION_TTL STOP_DELAY STOP_TIMEOUT_SECONDS TRACE_URL
    TRUSTED_PROXIES WEB_URL WORKER_CONCURRENCY WORKER_GUARDED_QUEUES WORKER_MAX_JOBS WORKER_MAX_MEMORY_MB
    WORKER_PROCESSES WORKER_QUEUES WORKER_UVLOOP
"""
_SECRETS = """
    ADMIN_PASSWORD AUTH_SECRET METRICS_TOKEN OIDC_CLIENT_SECRET PG_DSN REDIS_URL TOKEN USERS
"""
SETTINGS = frozenset((*_PLAIN.split(), *_SECRETS.split(), *(f"{name}_FILE" for name in _SECRETS.split())))
"""The names without their prefix."""

_OTHER_USES = re.compile(
    r"TRACEBACK|TEST_\w+"  # for bug reports, and for our tests
    r"|TASKS|WORKERS|(GATEWAY_)?BIND|(SERVER|WORKER|GATEWAY)_(IMAGE|MEMORY)"  # the Compose file
    r"|(\w+_)?(SERVICE_(HOST|PORT\w*)|PORT(_\d+_\w+)?)"  # Kubernetes sets these for each service named leaseforge-*
)
_MIN_SIMILARITY = 0.7


def is_unknown_setting(variable: str) -> bool:
    """Returns whether a variable has our prefix, but nothing reads it."""
    name = variable.upper().removeprefix(PREFIX)
    is_setting = variable.isupper() and name in SETTINGS
    return variable.upper().startswith(PREFIX) and not is_setting and not _OTHER_USES.fullmatch(name)


def _find_similar_setting(name: str) -> str | None:
    if name.startswith("REDIS_"):  # the URL has the host, the password and all else
        return "REDIS_URL"
    if name.startswith("OIDC_") and "ORIGIN" in name:  # the closest spelling would trust these hosts as the provider
        return "OIDC_RETURN_URLS"
    longer = [each for each in (f"WORKER_{name}", f"WORKER_{name}_MB", f"{name}_SECONDS") if each in SETTINGS]
    similar = longer or difflib.get_close_matches(name, SETTINGS, n=1, cutoff=_MIN_SIMILARITY)
    return similar[0] if similar else None


@cache
def warn_of_misspelled_settings() -> None:
    """Checks the environment once in a process. A value may be a secret, so it is never shown."""
    for variable in filter(is_unknown_setting, sorted(os.environ)):
        name = variable.upper().removeprefix(PREFIX)
        if similar := _find_similar_setting(name):
            warn_once(f"{variable} is not a setting, and has no effect. Did you mean {PREFIX}{similar}?")
        elif "_" in name:  # a single word, as in LEASEFORGE_URL, is usually the application's own variable
            warn_once(f"{variable} is not a setting of Leaseforge. See docs/reference/configuration.md")
