"""Runs a call that waits for replicas, with asyncio or on a blocking connection.

The script and WAIT share one round trip. If too few replicas confirm, the primary may have been replaced, so the next
try uses a new connection. It sends the script again only if it finds another primary there.
"""

import asyncio
import time
from collections.abc import Callable, Generator, Sequence
from functools import lru_cache
from typing import Any, NamedTuple

import hiredis
from redis.exceptions import NoScriptError, ReadOnlyError, ResponseError

from leaseforge.model.errors import StoreUnsuitable
from leaseforge.store.call import Call, ReplicaWait
from leaseforge.store.kept_connection import KeptConnections, PooledConnections
from leaseforge.store.replicas import Replicas, ReplicationInfo
from leaseforge.store.retry import TIMEOUTS, UnconfirmedWrite, is_retryable, suggests_failover
from leaseforge.store.timed_tries import limit_try, read_reply_or_error, send_request
from leaseforge.store.timeouts import CallTimer, Timeouts

_WAIT_SHARE = 0.7
"""A wait takes this share of the timeout of a call."""
_FULL_WAIT_S = 1.75
"""The shortest wait for a required replica, or behind Sentinel, which needs over a second to name a new primary."""
_GRACE_S = 1.0
"""Redis ends a WAIT at the next tick of its timer."""
_pack: Callable[[tuple[Any, ...]], bytes] = hiredis.pack_command
_INFO = _pack(("INFO", "replication"))
_TIME = _pack(("TIME",))
_EMPTY_WRITE = "#!lua flags=allow-oom\nredis.call('SET', KEYS[1], '') return redis.call('DEL', KEYS[1])"
"""A repeated call may write nothing. WAIT would then succeed although no replica has the first write."""


class _Step(NamedTuple):
    """Sends `request`, then reads some replies or errors. Redis may hold them back for `blocks_s` seconds."""

    request: bytes
    replies: int
    timer: CallTimer | None = None
    blocks_s: float = 0.0
    reconnects: bool = False


class _Miss(NamedTuple):
    """A WAIT that too few replicas have confirmed, and the state of its primary afterwards."""

    confirmed: int
    info: ReplicationInfo


_Steps = Generator[_Step, list[Any]]


class ReplicatedWrite:
    """The tries of one call. If a try ends without `is_done`, there is nothing to wait for: send the call as usual."""

    def __init__(self, call: Call[Any], timeouts: Timeouts) -> None:
        self.call = call
        self.reply: Any = None
        self.is_done = False
        self._timeouts = timeouts
        self._miss: _Miss | None = None
        self._lacks_script = False

    def may_wait(self, replicas: Replicas) -> bool:
        """Returns False if the primary is known to have no replica that this call waits for."""
        return bool(replicas.count) or self._is_required(replicas) or time.monotonic() >= replicas.expires_at

    def run(self, connection: Any, replicas: Replicas, started_at: float, *, is_retry: bool) -> None:
        """Makes one try on a blocking connection. Raises UnconfirmedWrite, and the errors of redis-py."""
        steps = self._try(replicas, started_at, is_retry)
        try:
            step = next(steps)
            while True:
                step = steps.send(_run_step(connection, step))
        except StopIteration:
            return
        except BaseException as error:
            if _may_leave_replies(error):
                connection.disconnect()
            raise

    async def arun(
        self, source: KeptConnections | PooledConnections, replicas: Replicas, started_at: float, *, is_retry: bool
    ) -> None:
        """Does the same with asyncio, on a connection from `source`."""
        connection = None
        try:
            async with asyncio.timeout(self._timeouts.timeout_s) as limit:
                connection = await source.take()
                await self._arun_steps(connection, limit, self._try(replicas, started_at, is_retry))
        finally:
            if connection is not None:
                await source.give_back(connection)

    async def _arun_steps(self, connection: Any, limit: asyncio.Timeout, steps: _Steps) -> None:
        loop = asyncio.get_running_loop()
        try:
            step = next(steps)
            while True:
                if step.timer:
                    limit.reschedule(None)
                    async with limit_try(step.timer):
                        replies = await _arun_step(connection, step)
                else:
                    limit.reschedule(loop.time() + (step.blocks_s or self._timeouts.timeout_s))
                    replies = await _arun_step(connection, step)
                step = steps.send(replies)
        except StopIteration:
            return
        except BaseException as error:
            if _may_leave_replies(error):
                await connection.disconnect(nowait=True)
            raise

    def _is_required(self, replicas: Replicas) -> bool:
        return replicas.is_required or self.call.wait is ReplicaWait.REQUIRED

    def _try(self, replicas: Replicas, started_at: float, is_retry: bool) -> _Steps:
        """All steps use one connection. So INFO describes the server that has the write, and WAIT counts that write."""
        if is_retry or self._lacks_script or time.monotonic() >= replicas.expires_at:
            info = _read_info((yield _Step(_INFO, 1, reconnects=self._lacks_script or self._miss is not None)))
            if info.is_replica:  # it will refuse the write; another connection must not store it without a wait
                yield from self._write_and_wait(replicas, 1, started_at, is_retry)
                return
            if not is_retry and replicas.may_be_replaced(info):
                raise UnconfirmedWrite(needs_retry=True)  # new connections ask the Sentinels
            replicas.update(info)
            if self._miss and info.stream and info.stream == self._miss.info.stream:
                self._review_miss(self._miss, replicas, info)
                return
        if count := max(replicas.count, int(self._is_required(replicas))):
            yield from self._write_and_wait(replicas, count, started_at, is_retry)

    def _write_and_wait(self, replicas: Replicas, count: int, started_at: float, is_retry: bool) -> _Steps:
        script, command = self.call.script, self.call.command()
        wait_s = _WAIT_SHARE * self._timeouts.timeout_s
        if replicas.waits_for_all or self._is_required(replicas):
            wait_s = max(wait_s, _FULL_WAIT_S)
        if timer := self._timeouts.timer_for(self.call, command, started_at, is_retry=is_retry):
            timer.note_ping()  # a retry has just read INFO
        # The clock of Redis tells the distance, because a busy client reads late.
        is_timed = replicas.near < replicas.count
        sends_script = self._lacks_script or (timer and timer.sends_script)
        name = ("EVAL", script.text) if sends_script else ("EVALSHA", script.sha)
        request = _pack((*name, *command)) + _pack_wait(self.call.keys[0][1], count, wait_s, is_timed)
        reply, _, *before = yield _Step(request, 2 + is_timed, timer)
        # After these two errors the connection is closed, which ends the WAIT. Both are usual after a failover.
        if isinstance(reply, NoScriptError) and not sends_script:
            self._lacks_script = True
            yield from self._try(replicas, started_at, is_retry)
            return
        if isinstance(reply, Exception) and suggests_failover(reply):
            raise reply
        confirmed, *after = yield _Step(b"", 1 + is_timed, None, wait_s + _GRACE_S)
        if isinstance(reply, Exception):
            raise reply
        self.reply = reply
        if isinstance(confirmed, Exception):
            self._accept_refusal(replicas, confirmed)
        elif confirmed < count:
            is_first = self._miss is None
            self._miss = _Miss(confirmed, _read_info((yield _Step(_INFO, 1))))
            raise UnconfirmedWrite(needs_retry=is_first)
        elif is_timed:
            replicas.note_delay(count, _read_time(*after) - _read_time(*before), len(request))
        self.is_done = True

    def _review_miss(self, miss: _Miss, replicas: Replicas, info: ReplicationInfo) -> None:
        """Decides on a write whose primary was not replaced."""
        confirmed = max(miss.confirmed, info.count_replicas_at(miss.info.offset))
        if not confirmed and self._is_required(replicas):
            raise UnconfirmedWrite(needs_retry=False)
        replicas.note_miss(confirmed, info)
        self.is_done = True

    def _accept_refusal(self, replicas: Replicas, error: Exception) -> None:
        if is_retryable(error):
            raise error
        if str(error).startswith("WAIT cannot be used with replica"):
            raise ReadOnlyError(str(error)) from error  # the primary was demoted after the script
        if self.call.wait is ReplicaWait.REQUIRED:
            raise StoreUnsuitable(
                'Redis refuses the command WAIT, which durability "replicated" needs. The primary has the job, '
                'but no replica confirmed it. Allow WAIT, or use durability "journal" or the default'
            ) from error
        replicas.note_refusal()


@lru_cache(maxsize=4096)
def _pack_wait(key: str, count: int, seconds: float, is_timed: bool) -> bytes:
    """The commands that follow a call with this key."""
    guard = key.partition("}")[0] + "}:guard"
    wait = _pack(("WAIT", count, round(seconds * 1000)))
    write = _pack(("EVAL", _EMPTY_WRITE, 1, guard))
    return write + (_TIME + wait + _TIME if is_timed else wait)


def _read_info(replies: Sequence[Any]) -> ReplicationInfo:
    """A server that forbids INFO counts as having no replicas."""
    [reply] = replies
    if not isinstance(reply, Exception):
        return ReplicationInfo.parse(reply)
    if is_retryable(reply):
        raise reply
    return ReplicationInfo()


def _read_time(reply: Any) -> float:
    return 0.0 if isinstance(reply, Exception) else int(reply[0]) + int(reply[1]) / 1e6


def _may_leave_replies(error: BaseException) -> bool:
    """Such replies must not reach the next user of the connection."""
    return not isinstance(error, ResponseError) or suggests_failover(error)


def _run_step(connection: Any, step: _Step) -> list[Any]:
    if step.reconnects:
        connection.disconnect()
        connection.connect()
    if step.timer:
        with step.timer:
            return send_request(connection, step.request, step.replies, step.timer)
    if step.request:
        connection.send_packed_command([step.request], check_health=False)
        return [read_reply_or_error(connection) for _ in range(step.replies)]
    return [_read_late_reply(connection, step.blocks_s) for _ in range(step.replies)]


def _read_late_reply(connection: Any, seconds: float) -> Any:
    """Waits for at least `seconds`, also if the socket has a shorter timeout. Polling first would slow each write."""
    deadline = time.monotonic() + seconds
    try:
        return connection.read_response(disconnect_on_error=False)
    except ResponseError as error:
        return error
    except TIMEOUTS:
        if not connection.can_read(timeout=max(0.0, deadline - time.monotonic())):
            raise
    return read_reply_or_error(connection)


async def _arun_step(connection: Any, step: _Step) -> list[Any]:
    if step.reconnects:
        await connection.disconnect(nowait=True)
        await connection.connect()
    if step.request:
        await connection.send_packed_command([step.request], check_health=False)
    replies: list[Any] = []
    for _ in range(step.replies):
        try:
            replies.append(await connection.read_response())
        except ResponseError as error:
            replies.append(error)
    return replies
