"""Decides how many replicas a write waits for."""

import re
import time
from dataclasses import dataclass
from typing import NamedTuple, Self

_REFRESH_S = 30.0
_RECHECK_S = 1.0
"""While a replica is missing, INFO is read this often. In a rolling update, a failover soon follows its return."""
_LEFT_OUT_S = 30.0
_MAX_LAG_S = 2
"""A healthy replica reports to its primary every second."""
_NEAR_S = 0.025
_SLOW_WRITES = 5
"""A replica is distant if it has never confirmed within `_NEAR_S`, and this many writes have waited for it."""
_BYTES_PER_S = 10_000_000
"""A large write is slow by its size. It gets this much more time before it counts against a replica."""
_REPLICA_FIELD = re.compile(r"slave\d+")


class Replica(NamedTuple):
    """A connected replica. It has reported `offset` bytes of the replication stream."""

    address: str
    is_in_sync: bool
    offset: int


@dataclass(frozen=True, slots=True)
class ReplicationInfo:
    """The reply of INFO replication. A failover changes `stream`, which is '' if the server forbids INFO."""

    stream: str = ""
    offset: int = 0
    replicas: tuple[Replica, ...] = ()
    has_minimum: bool = False
    """True if min-replicas-to-write is set."""
    is_replica: bool = False

    @classmethod
    def parse(cls, reply: bytes) -> Self:
        """Reads the unconverted reply. Hosted servers may leave out any field."""
        fields = dict(re.findall(r"(\w+):(\S*)", reply.decode(errors="replace")))
        return cls(
            stream=fields.get("master_replid", "unnamed"),
            offset=int(fields.get("master_repl_offset", 0)),
            replicas=tuple(_parse_replica(line) for name, line in fields.items() if _REPLICA_FIELD.fullmatch(name)),
            has_minimum="min_slaves_good_slaves" in fields,
            is_replica=fields.get("role") == "slave",
        )

    @property
    def in_sync(self) -> int:
        """The number of replicas that are online and have reported recently."""
        return sum(replica.is_in_sync for replica in self.replicas)

    def count_replicas_at(self, offset: int) -> int:
        """Returns how many replicas have the stream up to `offset`. A server that hides its offsets reports 0."""
        return sum(replica.offset >= offset > 0 for replica in self.replicas)


def _parse_replica(line: str) -> Replica:
    fields = dict(re.findall(r"(\w+)=([^,]*)", line))
    is_in_sync = fields.get("state") == "online" and int(fields.get("lag", 0)) <= _MAX_LAG_S
    return Replica(f"{fields.get('ip')}:{fields.get('port')}", is_in_sync, int(fields.get("offset", 0)))


class Replicas:
    """The known state of the replicas of one primary. A write waits for `count` of them.

    That is one replica. With `waits_for_all` it is each, because SENTINEL FAILOVER promotes one replica while the
    others still confirm the writes of the former primary. For the same reason, INFO alone never lowers the count.

    A silent or distant replica is left out for 30 seconds. With `is_required`, a write still needs one replica.
    """

    def __init__(self, *, waits_for_all: bool) -> None:
        self.count = 0
        self.is_required = False
        self.near = 0
        """The number of replicas that have confirmed a write quickly."""
        self.expires_at = 0.0
        """From this monotonic time on, a write reads INFO first."""
        self.waits_for_all = waits_for_all
        self._stream = ""
        self._addresses: set[str] = set()
        self._most_connected = 0
        self._slow_writes = 0
        self._left_out_until = 0.0
        self._trusted_until = 0.0

    def may_be_replaced(self, info: ReplicationInfo) -> bool:
        """Returns whether to ask the Sentinels again. While no replica is in sync, that happens every 30 seconds.

        A former primary has no replica to wait for, but accepts writes until a Sentinel reaches it.
        """
        is_due = time.monotonic() >= self._trusted_until
        return self.waits_for_all and is_due and bool(info.stream) and not info.in_sync

    def update(self, info: ReplicationInfo) -> None:
        """Takes the current state of the primary."""
        now, addresses = time.monotonic(), {replica.address for replica in info.replicas}
        if info.stream != self._stream:
            self._stream, self.count, self._left_out_until = info.stream, 0, 0.0
        if addresses != self._addresses:
            self._addresses, self.near = addresses, 0
        if info.in_sync or now >= self._trusted_until:
            self._trusted_until = now + _REFRESH_S
        self.is_required = info.has_minimum
        self._most_connected = max(self._most_connected, len(info.replicas))
        if now < self._left_out_until:
            self.expires_at = self._left_out_until
            return
        self.count = max(self.count, self._limit(info.in_sync))
        self.expires_at = now + (_RECHECK_S if self.count < self._limit(self._most_connected) else _REFRESH_S)

    def note_miss(self, confirmed: int, info: ReplicationInfo) -> None:
        """There was no failover, but only `confirmed` replicas have confirmed a write."""
        if confirmed < self._limit(info.in_sync):
            self._leave_out(confirmed)
        else:
            self.count, self.expires_at = min(self.count, confirmed), time.monotonic() + _RECHECK_S

    def note_delay(self, count: int, seconds: float, size: int) -> None:
        """A write of `size` bytes has waited this long for `count` replicas."""
        if seconds < _NEAR_S:
            self.near, self._slow_writes = max(self.near, count), 0
        elif self.near < count == self.count and seconds >= _NEAR_S + size / _BYTES_PER_S:
            self._slow_writes += 1
            if self._slow_writes >= _SLOW_WRITES:
                self._leave_out(count - 1)

    def note_refusal(self) -> None:
        """The server forbids WAIT, as some managed services do."""
        self.is_required = False
        self._leave_out(0)

    def _leave_out(self, remaining: int) -> None:
        self.count, self._slow_writes = min(self.count, remaining), 0
        self.expires_at = self._left_out_until = time.monotonic() + _LEFT_OUT_S

    def _limit(self, replicas: int) -> int:
        return replicas if self.waits_for_all else min(replicas, 1)
