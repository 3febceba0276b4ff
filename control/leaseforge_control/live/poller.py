"""Live updates: one poller in each server process reads for all open pages and event streams.

Each page listens to a topic. Every two seconds the poller reads the snapshot and each topic that has listeners, and
sends the same values to all listeners of a topic. Without listeners it reads nothing.

Each turn also checks which sessions have ended, and ends their streams.
"""

import asyncio
import time
from collections import Counter
from collections.abc import AsyncIterator, Awaitable, Callable, Hashable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Any, Protocol

import structlog

from leaseforge.model.errors import (
    BulkNotFound,
    JobNotFound,
    LeaseforgeError,
    QueueNotFound,
    WorkerNotFound,
)
from leaseforge.observability import log_events
from leaseforge.observability.heartbeats import LoopHeartbeats
from leaseforge.store.async_store import Store
from leaseforge_auth.access.queues import Queues
from leaseforge_control.background.wait_counter import WaitCounter
from leaseforge_control.incidents.failovers import FailoverWatcher
from leaseforge_control.incidents.monitor import IncidentMonitor
from leaseforge_control.live.reservation import Reservation
from leaseforge_control.live.snapshot import Snapshot
from leaseforge_control.live.snapshot_cache import SnapshotCache, limit_snapshot
from leaseforge_control.reads.limited_store import limit_store

EVERY_S = 2.0
LOOP = "live"
"""The poller's name in `LoopHeartbeats`."""
MAX_TOPICS = 500
"""Different pages with live updates in one process. Further ones get a 503 and try again."""

MAX_JOB_STREAMS = 1000
"""Streams of single jobs in one process. Further ones get a 503 and try again."""

MAX_STREAMS_PER_USER = 60
"""Open streams of one account in one process. Further ones get a 503 and try again."""

log = structlog.get_logger()


class Load(Protocol):
    """Reads the data of one page, given the current snapshot."""

    def __call__(self, store: Store, snapshot: Snapshot, /, *args: Any) -> Awaitable[Any]:
        """Raises JobNotFound, QueueNotFound or WorkerNotFound if the page's subject is gone."""
        ...


@dataclass(frozen=True, slots=True)
class Topic:
    """The data of a page: a function that reads it, and its arguments. Equal topics are read once.

    With `loop`, the topic has its own heartbeat under this name. With `queues`, it reads only those.
    """

    load: Load
    args: tuple[Hashable, ...] = ()
    loop: str = ""
    queues: Queues = None


@dataclass(frozen=True, slots=True)
class Update:
    """The result of one read: data, an error message in `trouble`, or `gone` if the subject no longer exists."""

    at: float
    snapshot: Snapshot | None = None
    data: Any = None
    trouble: str = ""
    gone: bool = False

    @property
    def age_ms(self) -> int:
        """Age of the values in milliseconds."""
        return round((time.monotonic() - self.at) * 1000)


@dataclass(slots=True)
class _Feed:
    """The latest update of a topic. A slow listener skips older ones but always gets the latest."""

    listeners: int = 0
    number: int = 0
    update: Update | None = None
    changed: asyncio.Condition = field(default_factory=asyncio.Condition)

    def has_news(self, seen: int, since: float) -> bool:
        """True if there is an update after number `seen` that was read at or after `since`."""
        return self.number > seen and self.update is not None and self.update.at >= since


SessionsEnded = Callable[[Sequence[str]], Awaitable[frozenset[str]]]
"""Returns those of the given session ids that have ended."""


class TooManyStreams(LeaseforgeError):
    """This process or this account has reached its limit of live streams."""


class Live:
    """The poller and its listeners. The application's lifespan calls `run`.

    The topics in `always_polled` have their own heartbeat. They count as healthy while they have no listeners.
    """

    def __init__(
        self,
        store: Store,
        *,
        every_s: float = EVERY_S,
        ended: SessionsEnded | None = None,
        heartbeats: LoopHeartbeats | None = None,
        always_polled: Sequence[Topic] = (),
        journal_error: Callable[[], str] = lambda: "",
        failovers: FailoverWatcher | None = None,
    ) -> None:
        # The signals last a little longer than a round of `IncidentEvaluator`, which refreshes them.
        self.monitor = IncidentMonitor(store, ttl_s=6 * every_s, journal_error=journal_error, failovers=failovers)
        self.waits = WaitCounter(store)
        self._snapshots = SnapshotCache(store, self.monitor)
        self._store = store
        self._sessions_ended = ended
        self._every_s = every_s
        self._heartbeats = heartbeats or LoopHeartbeats()
        self._always_polled = always_polled
        self._feeds: dict[Topic, _Feed] = {}
        self._streams: Counter[str] = Counter()
        self._job_streams = 0
        self._sessions: Counter[str] = Counter()
        self._acted: dict[str, float] = {}
        self._over: frozenset[str] = frozenset()
        self._wake = asyncio.Event()
        self._closed = False

    @property
    def topics(self) -> int:
        """Number of topics that have listeners."""
        return len(self._feeds)

    def streams_of(self, user: str) -> int:
        """Number of open streams of this account."""
        return self._streams[user]

    async def snapshot(self) -> Snapshot:
        """Reads all queues and workers, with the open incidents."""
        return await self._snapshots.read()

    async def cached_snapshot(self) -> Snapshot:
        """Returns a recent snapshot that was read after the last `refresh`."""
        return await self._snapshots.get()

    async def run(self, stop: asyncio.Event) -> None:
        """Polls until `stop` is set, then ends all streams."""
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(self._close_on(stop))
            while not self._closed:
                self._wake.clear()
                self._beat()
                if self._feeds:
                    await self._poll_safely()
                # Also without listeners: the heartbeat shows that the loop is alive.
                with suppress(TimeoutError):
                    await asyncio.wait_for(self._wake.wait(), self._every_s)

    def _beat(self) -> None:
        self._heartbeats.beat(LOOP)
        for topic in self._always_polled:
            if topic not in self._feeds:
                self._heartbeats.beat(topic.loop)

    def refresh(self, session: str = "") -> None:
        """Reads at once, because a user has just changed something.

        The session that made the change gets no older data, which would not show it.
        """
        self._snapshots.clear()
        if session in self._sessions:
            self._acted[session] = time.monotonic()
        self._wake.set()

    def subscribe(self, topic: Topic, *, user: str = "", session: str = "") -> Listener:
        """Registers one more stream for this account until the stream ends. Raises TooManyStreams."""
        if topic not in self._feeds and len(self._feeds) >= MAX_TOPICS:
            raise TooManyStreams(f"this server already updates {MAX_TOPICS} different pages")
        self._count_stream(user)
        feed = self._feeds.setdefault(topic, _Feed())
        feed.listeners += 1
        self._sessions[session] += 1
        self._wake.set()
        return Listener(self, feed, session, Reservation(lambda: self._release(topic, feed, user, session)))

    def reserve_job_stream(self, user: str | None = None) -> Reservation:
        """Counts a stream that follows one job, also against the limit of `user` if given. Raises TooManyStreams."""
        if self._job_streams >= MAX_JOB_STREAMS:
            raise TooManyStreams(f"this server already follows {MAX_JOB_STREAMS:,} jobs")
        if user is not None:
            self._count_stream(user)
        self._job_streams += 1
        return Reservation(lambda: self._release_job_stream(user))

    def _count_stream(self, user: str) -> None:
        if self._streams[user] >= MAX_STREAMS_PER_USER:
            raise TooManyStreams(f"you already have {MAX_STREAMS_PER_USER} open streams")
        self._streams[user] += 1

    def _release_job_stream(self, user: str | None) -> None:
        self._job_streams -= 1
        if user is not None:
            _count_down(self._streams, user)

    def _release(self, topic: Topic, feed: _Feed, user: str, session: str) -> None:
        feed.listeners -= 1
        if not feed.listeners:
            self._feeds.pop(topic, None)
        _count_down(self._streams, user)
        _count_down(self._sessions, session)
        if session not in self._sessions:
            self._acted.pop(session, None)

    def is_open(self, session: str = "") -> bool:
        """False if the server stops or the session has ended."""
        return not self._closed and session not in self._over

    async def wait_for_news(self, feed: _Feed, seen: int, since: float, session: str) -> None:
        """Waits for an update that was read after `since` and after the session's last change, or for the stop."""

        def is_over() -> bool:
            return self._closed or feed.has_news(seen, max(since, self._acted.get(session, since)))

        async with feed.changed:
            await feed.changed.wait_for(is_over)

    async def _poll_safely(self) -> None:
        try:
            await self._poll()
        except Exception:
            # A defect must not end live updates until the next restart.
            self._crashed(LOOP)

    async def _poll(self) -> None:
        at = time.monotonic()
        try:
            snapshot, self._over = await asyncio.gather(self.snapshot(), self._find_ended())
        except LeaseforgeError as error:
            log.warning(log_events.CONSOLE_POLL_FAILED, error=str(error))
            await self._publish({topic: Update(at, trouble=str(error)) for topic in list(self._feeds)})
        else:
            topics = list(self._feeds)
            found = await asyncio.gather(*(self._load(topic, snapshot, at) for topic in topics))
            await self._publish(dict(zip(topics, found, strict=True)))

    async def _find_ended(self) -> frozenset[str]:
        watching = [session for session in list(self._sessions) if session]
        return await self._sessions_ended(watching) if self._sessions_ended and watching else frozenset()

    async def _load(self, topic: Topic, snapshot: Snapshot, at: float) -> Update | None:
        """Reads one topic. Returns None after an unexpected error, so that other pages still get their updates."""
        store = limit_store(self._store, topic.queues)
        try:
            snapshot = await limit_snapshot(store, snapshot)
            return Update(at, snapshot, await topic.load(store, snapshot, *topic.args))
        except BulkNotFound, JobNotFound, QueueNotFound, WorkerNotFound:
            return Update(at, snapshot, gone=True)
        except LeaseforgeError as error:
            return Update(at, trouble=str(error))
        except Exception:
            self._crashed(topic.loop or LOOP)
            return None

    def _crashed(self, loop: str) -> None:
        self._heartbeats.crashed(loop)
        log.exception(log_events.CONSOLE_POLL_FAILED)

    async def _publish(self, updates: Mapping[Topic, Update | None]) -> None:
        for topic, update in updates.items():
            if update is None:
                continue
            if topic.loop:
                self._heartbeats.beat(topic.loop)
            if (feed := self._feeds.get(topic)) is not None:
                async with feed.changed:
                    feed.number, feed.update = feed.number + 1, update
                    feed.changed.notify_all()

    async def _close_on(self, stop: asyncio.Event) -> None:
        await stop.wait()
        self._closed = True
        self._wake.set()
        for feed in list(self._feeds.values()):
            async with feed.changed:
                feed.changed.notify_all()


class Listener:
    """One stream that listens to a topic."""

    def __init__(self, live: Live, feed: _Feed, session: str, reservation: Reservation) -> None:
        self._live = live
        self._feed = feed
        self._session = session
        self._reservation = reservation
        self._since = time.monotonic()

    async def updates(self, *, keepalive_s: float = 10.0) -> AsyncIterator[Update | None]:
        """Yields updates, and None after `keepalive_s` without one. Ends when the server stops or the session ends.

        May be called once.
        """
        feed, seen = self._feed, 0
        with self._reservation:
            while self._live.is_open(self._session):
                try:
                    async with asyncio.timeout(keepalive_s):
                        await self._live.wait_for_news(feed, seen, self._since, self._session)
                except TimeoutError:
                    yield None
                    continue
                seen = feed.number
                if feed.update is not None and self._live.is_open(self._session):
                    yield feed.update


def _count_down(counts: Counter[str], name: str) -> None:
    counts[name] -= 1
    if not counts[name]:
        del counts[name]
