"""Converts errors of Redis and redis-py to our errors, and decides which calls are sent again."""

import re
import time

import redis.exceptions as faults

from leaseforge.common.retry_delays import RetryDelays
from leaseforge.model.errors import (
    LeaseforgeError,
    ReplicasUnavailable,
    ScriptFault,
    StoreAccessDenied,
    StoreDiskFailing,
    StoreFull,
    StoreReadOnly,
    StoreUnavailable,
)
from leaseforge.store.error_text import describe_error

RETRYABLE_PREFIXES = (
    "LOADING",
    "BUSY",
    "READONLY",
    "NOREPLICAS",
    "TRYAGAIN",
    "CLUSTERDOWN",
    "MASTERDOWN",
    "MOVED",
    "UNBLOCKED",
)
"""Errors of a server that is starting, failing over, moving a slot, or busy with a script."""


CLIENT_ERRORS = (faults.RedisError, faults.RedisClusterException, OSError)
"""All errors that redis-py raises. Its errors about a whole cluster are not subclasses of RedisError."""

TIMEOUTS = (faults.TimeoutError, TimeoutError)
"""Timeouts of redis-py, and of asyncio and sockets."""

_RETRYABLE = (
    faults.ConnectionError,
    faults.TimeoutError,
    OSError,
    faults.ReadOnlyError,
    # The cluster is unreachable, fails over, or moves a slot for longer than redis-py waits.
    faults.RedisClusterException,
    faults.ClusterError,
    faults.TryAgainError,
    faults.AskError,
)


class UnconfirmedWrite(faults.ResponseError):
    """Too few replicas have confirmed a write. With `needs_retry`, only another try can tell whether that matters."""

    def __init__(self, *, needs_retry: bool) -> None:
        super().__init__("NOREPLICAS confirmed the write")
        self.needs_retry = needs_retry


def is_retryable(error: Exception) -> bool:
    """Returns whether the same call may succeed a little later."""
    if isinstance(error, faults.AuthenticationError | faults.NoPermissionError):
        return False
    if isinstance(error, _RETRYABLE):
        return True
    return isinstance(error, faults.ResponseError) and str(error).startswith(RETRYABLE_PREFIXES + _TEXTS_WITHOUT_CODE)


# redis-py removes the error code from errors that have their own class.
_TEXTS_WITHOUT_CODE = (
    "Redis is loading",
    "Error running script (call to",
    "Multiple keys request during",
    # Safe to repeat: Redis only kills scripts that have not written anything.
    "Script killed by user",
)


def is_read_only(error: Exception) -> bool:
    """Returns whether a replica refused a write. With Sentinel, redis-py reports that as a lost connection."""
    return isinstance(error, faults.ReadOnlyError) or str(error).startswith(("READONLY", "The previous master is now"))


def suggests_failover(error: Exception) -> bool:
    """Returns whether the error may come from a former primary. That is now a replica, or its replicas have left it."""
    if is_read_only(error) or isinstance(error, faults.MasterDownError):
        return True
    return str(error).startswith(("NOREPLICAS", "MASTERDOWN", "UNBLOCKED"))


CONNECTION_LIMIT_ADVICE = "raise maxclients, choose a plan with more connections, or run fewer processes"
_FULL_ADVICE = (
    "Waiting, dead and completed jobs use its memory: System in the console shows which. "
    "Raise maxmemory, delete jobs, or lower keep, keep_for or keep_result"
)
_PERMISSION_ADVICE = (
    "The Redis user lacks a permission: connect as a user that may do this, or apply the output of `leaseforge acl`"
)
# The first cause that the error contains wins.
_CERTIFICATE_ADVICE = {
    "key_values_mismatch": "The key in keyfile does not belong to the certificate in certfile",
    "mismatch": "Its certificate is for another host. Use the host name in the certificate. If a cluster or "
    "Sentinel announces IP addresses, as Azure does, add check_hostname=false to the URL",
    "certificate expired": "The client certificate has expired. Renew the files in certfile and keyfile",
    "unknown ca": "It does not trust the authority of the client certificate. Check certfile, and its tls-ca-cert-file",
    "has expired": "Its certificate has expired. Renew it, and check the clock of this machine",
    **dict.fromkeys(
        ("key identifier", "key usage", "not marked critical"),
        "Its certificate lacks extensions that Python demands. Add ca_certs=FILE with the provider's certificate "
        "authority to the URL",
    ),
    "certificate verify failed": "Its certificate is not trusted. Add ca_certs=FILE with the provider's certificate "
    "authority to the URL. If the provider offers none, as on Heroku, add cert_reqs=none, which accepts any server",
    "certificate required": "It requires a client certificate. Add certfile=FILE and keyfile=FILE to the URL",
}
_TLS_ERROR = re.compile(r"\[ssl|\[x509|tls alert")
_UNREADABLE_FILE = re.compile(r"no_certificate_or_crl_found|pem lib|:(\d+\.)? no such file")
# The words of Redis 7.0, and those of later versions.
_SCRIPT_DENIED = re.compile("The user executing the script can't|ACL failure in script")


def advise_on_certificate(error: Exception) -> str | None:
    """Returns what to change if a TLS certificate caused the error. redis-py keeps only the text of such errors."""
    text = str(error).lower()
    if _UNREADABLE_FILE.search(text):
        return "Check that the files in ca_certs, certfile and keyfile exist, and are PEM files in UTF-8"
    if not _TLS_ERROR.search(text):
        return None
    return next((advice for cause, advice in _CERTIFICATE_ADVICE.items() if cause in text), None)


def is_connection_limit(error: Exception) -> bool:
    """Returns whether Redis refused a connection because it has too many."""
    return "max number of clients" in str(error)


def to_store_error(error: Exception) -> LeaseforgeError:
    """Converts an error of redis-py to one of ours. The stores call `hide_passwords` first."""
    if isinstance(error, faults.AuthenticationError):
        return StoreAccessDenied(f"Redis refuses our credentials: check the user and the password in the URL. {error}")
    if isinstance(error, faults.NoPermissionError):
        return StoreAccessDenied(f"{_PERMISSION_ADVICE}. {error}")
    if str(error).startswith("MISCONF"):
        return StoreDiskFailing(f"Redis cannot write to its disk. Free space before you stop Redis: {error}")
    if isinstance(error, faults.OutOfMemoryError) or str(error).startswith("OOM"):
        return StoreFull(f"Redis takes no new data: {str(error).rstrip('.')}. {_FULL_ADVICE}")
    if isinstance(error, faults.MovedError):
        return StoreUnavailable(
            "Redis is a cluster, and another node has this data. "
            "Check that the URL begins with cluster://, or clusters:// for TLS"
        )
    if is_read_only(error):
        return StoreReadOnly(
            "Redis is read-only: its address leads to a replica. Finish the failover, or use the primary's address"
        )
    if isinstance(error, UnconfirmedWrite):
        return ReplicasUnavailable(
            "no replica confirmed the write in time. The primary may have it, but a failover would lose it. "
            "Repeat the call with the same idempotency key: it takes effect once"
        )
    if str(error).startswith("NOREPLICAS"):
        return ReplicasUnavailable(f"Redis rejects writes: {error}")
    if is_connection_limit(error):
        return StoreUnavailable(f"Redis has no connection left ({error}): {CONNECTION_LIMIT_ADVICE}")
    if advice := advise_on_certificate(error):
        return StoreUnavailable(f"Redis is not available: {describe_error(error).removesuffix('.')}. {advice}")
    if is_retryable(error):
        return StoreUnavailable(f"Redis is not available: {describe_error(error)}")
    if _SCRIPT_DENIED.search(str(error)):
        return ScriptFault(f"{_PERMISSION_ADVICE}. {error}")
    return ScriptFault(str(error))


class Retries:
    """Decides whether and when one call is sent again after an error.

    Temporary errors are retried until `retry_s` seconds after `started_at` (monotonic). The first timeout is always
    retried, because the connection may have been dead. With `retry_s` 0 nothing is retried.
    """

    def __init__(self, retry_s: float, started_at: float) -> None:
        self._retry_s = retry_s
        self._deadline = started_at + retry_s
        self._delays = RetryDelays(first_s=0.02, longest_s=1.0)
        self._has_timed_out = False

    def pause_after(self, error: Exception) -> float | None:
        """Seconds to wait before the next try, or None to give up."""
        if isinstance(error, UnconfirmedWrite) and error.needs_retry:
            return 0.0
        if not self._retry_s or not is_retryable(error):
            return None
        pause_s = self._delays.next_s()
        if isinstance(error, TIMEOUTS) and not self._has_timed_out:
            self._has_timed_out = True
            return pause_s
        return pause_s if time.monotonic() + pause_s <= self._deadline else None
