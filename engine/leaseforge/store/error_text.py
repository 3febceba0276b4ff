"""Rewrites the texts of redis-py's errors: without passwords, and the same for blocking and asyncio connections."""

import os
import re

import redis.asyncio.sentinel
import redis.sentinel

from leaseforge.common.redaction import MASK, mask_error
from leaseforge.common.redis_url import RedisUrl, mask_path

_ARGUMENTS = re.compile(r",? with args beginning with:.*", re.DOTALL)
"""Redis quotes the arguments of a command that it does not know. Those of HELLO and AUTH include the password."""
_MIN_MASKED_LENGTH = 9
"""A shorter password may be an ordinary word of the text, such as "redis" or "password"."""

_CONNECT_FAILED = re.compile(r"Error (?P<errno>-?\d+) connecting to (?P<address>\S+)\. (?P<reason>.*)")
_TIMEOUT = re.compile(r"Timeout (connecting|reading|writing)|Timed out closing")
_CLOSED = re.compile(r"Connection (closed by|reset by peer|lost)|Broken pipe|EOF occurred")
_HANDSHAKE_CLOSED = re.compile(r"Error (-?\d+ )?connecting to \S+($| .*(reset by peer|EOF occurred))")
_TLS_ALERT = re.compile(r"\[SSL: \w+\] \w+ alert ([a-z ]*[a-z])")
_NO_PRIMARY = (redis.sentinel.MasterNotFoundError, redis.asyncio.sentinel.MasterNotFoundError)
"""Their text is ours, and has the reasons of several Sentinels."""


def hide_passwords(error: Exception, address: RedisUrl) -> None:
    """Removes the passwords of the URL from an error of redis-py."""
    passwords = (address.password or "", address.sentinel_auth.get("password", ""))

    def mask(text: str) -> str:
        text = _ARGUMENTS.sub("", text)
        if address.path:
            text = text.replace(address.path, mask_path(address.path))
        for password in sorted(passwords, key=len, reverse=True):
            if len(password) >= _MIN_MASKED_LENGTH:
                text = text.replace(password, MASK)
        return text

    mask_error(error, (redis.RedisError, redis.exceptions.RedisClusterException), mask)


def describe_error(error: Exception) -> str:
    """Returns why a call failed, with the server's address if it could not connect."""
    if (failed := _CONNECT_FAILED.match(str(error))) and not _HANDSHAKE_CLOSED.match(str(error)):
        return f"cannot connect to {failed['address']}. {describe_reason(error)}."
    return describe_reason(error)


def describe_reason(error: BaseException) -> str:
    """Returns why a call failed, without the server's address."""
    text = _ARGUMENTS.sub("", str(error))
    if isinstance(error, _NO_PRIMARY):
        return text
    if text.startswith("Redis Cluster cannot be connected") and error.__cause__:
        return f"no node of the cluster is usable: {describe_reason(error.__cause__)}"  # redis-py names a random node
    if not text or _TIMEOUT.match(text):
        return "no answer in time"
    if alert := _TLS_ALERT.search(text):
        return f"TLS alert from the server: {alert[1]}"
    if _HANDSHAKE_CLOSED.match(text):
        return "the server closed the connection in the TLS handshake, as Redis does at maxclients"
    if failed := _CONNECT_FAILED.match(text):
        # asyncio has one text for all errors of the system.
        text = os.strerror(int(failed["errno"])) if "Connect call failed" in text else failed["reason"]
    elif _CLOSED.search(text):
        return "the server closed the connection"
    return text.removesuffix(".")
