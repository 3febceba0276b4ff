"""Bulk operations for a test, taken step by step the way the runner takes them."""

from collections.abc import Mapping
from datetime import UTC, datetime, timedelta
from itertools import count
from typing import Any
from uuid import uuid4

from leaseforge.core.transitions.actions.queues import configure_queue
from leaseforge.features.bulk.actions import create_operation, get_operation, run_operation
from leaseforge.features.bulk.calls import LEADER_ROLE, save_progress_call
from leaseforge.features.bulk.fields import count_fields, found_fields
from leaseforge.features.bulk.model import BulkAction, BulkChange, BulkOperation, BulkRequest, BulkState
from leaseforge.features.bulk.rounds import (
    FINISHED,
    BulkProgress,
    act_on_jobs,
    collect_jobs,
    drop_empty_queues,
    forward_moved_jobs,
    load_progress,
    sample_jobs,
)
from leaseforge.model import limits
from leaseforge.model.query import parse_query
from leaseforge.store.leader import elect_leader
from tests.support.live_queue import LiveQueue
from tests.support.waiting import eventually_sync

TOMORROW = datetime.now(UTC).replace(microsecond=0) + timedelta(days=1)
CHANGES = {
    "move": BulkChange(to_queue="other"),
    "reprioritise": BulkChange(priority=7),
    "reschedule": BulkChange(at=TOMORROW),
}


def order(action: str, wanted: Mapping[str, Any], *, created_by: str = "ada", **fields: Any) -> BulkRequest:
    """What an operator asks for: the query `q`, narrowed by the other values."""
    values = dict(wanted)
    groups = values.pop("groups", ())
    fields.setdefault("change", values.pop("change", CHANGES.get(action, BulkChange())))
    fields.setdefault("stop_at_failure_rate", values.pop("stop_at", None))
    query = parse_query(values.pop("q", "")).narrow(**values)
    if groups:
        query = query.narrow(queue=[group.queue for group in groups], group=[group.group for group in groups])
    return BulkRequest(BulkAction(action), query, created_by=created_by, groups=groups, **fields)


class Runner:
    """One process that carries out bulk operations; `work` holds what it knows of each."""

    def __init__(self, live_queue: LiveQueue, name: str = "one") -> None:
        self.line = live_queue
        self.term = live_queue.run(elect_leader(LEADER_ROLE, holder=name, ttl_ms=1))
        self.works: dict[str, BulkProgress] = {}
        self._people = map("operator-{}".format, count())

    def create(self, action: str, **wanted: Any) -> BulkOperation:
        """A fresh operation on the line's jobs, asked for by somebody who has no other, as one account has few places.

        Returns once Redis's clock has gone on, so what follows is later.
        """
        asked = order(action, wanted or {"queue": self.line.name}, created_by=next(self._people))
        if asked.change.to_queue:
            self.line.run(configure_queue(asked.change.to_queue, {"max_running": 1000}))
        made = self.line.run(create_operation(uuid4().hex, asked))
        eventually_sync(lambda: self.line.now_ms() > made.as_of_ms)
        return made

    def step(self, operation: BulkOperation, *, most: int = limits.MAX_OPERATION_JOBS) -> str:
        """One step of writing jobs down."""
        return self.line.run(collect_jobs(self.work(operation), term=self.term, max_jobs=most))

    def collect(self, operation: BulkOperation, *, most: int = limits.MAX_OPERATION_JOBS) -> BulkOperation:
        """All steps, to ready."""
        while self.step(operation, most=most) != FINISHED:
            pass
        work = self.work(operation)
        sample = self.line.run(sample_jobs(work))
        queues = [queue for queue in work.queues if work.by_queue[queue].has_matches]
        fields = count_fields(work.counts()) | found_fields(queues, sample, is_cut=work.is_cut)
        call = save_progress_call(
            operation.id, fields, term=self.term, before=BulkState.COLLECTING, after=BulkState.READY
        )
        self.line.run(call)
        self.line.run(drop_empty_queues(work))
        return self.line.run(get_operation(operation.id))

    def start(self, operation: BulkOperation) -> BulkOperation:
        """Lets an operator run it."""
        return self.line.run(run_operation(operation.id, user="ada"))

    def act(self, operation: BulkOperation, *, limit: int = 100) -> str:
        """One chunk."""
        work = self.work(operation)
        work.operation = self.line.run(get_operation(operation.id))
        queue = work.next_to_act_on()
        if queue is None:
            return "over"
        word, _ = self.line.run(act_on_jobs(work, queue, term=self.term, limit=limit))
        return word

    def do(self, action: str, **wanted: Any) -> BulkProgress:
        """An operation from beginning to end; what came of it."""
        return self.finish(self.start(self.collect(self.create(action, **wanted))))

    def finish(self, operation: BulkOperation) -> BulkProgress:
        """All chunks that are left."""
        while self.act(operation) == "ok":
            self.line.run(forward_moved_jobs(self.work(operation)))
        return self.work(operation)

    def chosen(self, operation: BulkOperation) -> list[str]:
        """The ids written down in the line's own queue and not taken yet."""
        entries = self.line.raw.lrange(self.line.key(f"bulk:{operation.id}:chosen"), 0, -1)
        return [entry.decode().partition(" ")[0] for entry in entries]

    def work(self, operation: BulkOperation) -> BulkProgress:
        if operation.id not in self.works:
            self.works[operation.id] = self.line.run(load_progress(operation))
        return self.works[operation.id]
