"""Delivers the messages of an outbox: the outcomes of children to their parents, and cancellations to children."""

from collections.abc import Callable, Sequence
from contextlib import suppress
from functools import partial
from typing import NamedTuple

from leaseforge.core.queries.find_queues import find_queues_with
from leaseforge.core.transitions.actions.jobs import ActionResult, cancel_call
from leaseforge.core.transitions.steps.calls import receive_replies_call
from leaseforge.model.errors import ScriptFault, StoreUnavailable
from leaseforge.model.states import JobState, ResultCode
from leaseforge.store.call import Call, Pipeline, Plan, ReplicaWait, replicated

REPLY, CANCEL = "reply:", "cancel:"
_WAITING = (JobState.READY, JobState.SCHEDULED, JobState.RETRYING)


class Message(NamedTuple):
    """A message of steps/lib/children.lua for `queue`. Its id is its kind and the id of the child."""

    kind: str
    queue: str
    id: str
    parent: str
    outcome: bytes

    @property
    def child(self) -> str:
        """The id of the child."""
        return self.id.removeprefix(self.kind)


class Delivery(NamedTuple):
    """The delivered messages, and the number of postponed ones. The others met a failing queue."""

    delivered: list[Message]
    postponed: int
    has_large_values: bool
    """True if a reply went to a queue that has had large values."""


def deliver_messages(messages: Sequence[Message], *, has_more: bool) -> Plan[Delivery]:
    """Sends the cancellations, and then the replies.

    Running children are cancelled last, because each frees a slot in which a waiting one would start. They are
    postponed while it finds waiting children and the outbox `has_more` entries.
    """
    cancellations = [message for message in messages if message.kind == CANCEL]
    results = yield from _for_each_queue(cancellations, partial(_cancel, states=_WAITING))
    has_cancelled = any(result.answer is ResultCode.OK for result in results.values())
    running = [message for message, result in results.items() if result.state == JobState.RUNNING]
    delivered = [message for message in results if message not in running]
    is_postponed = has_more and has_cancelled
    if not is_postponed:
        delivered += yield from _for_each_queue(running, _cancel)
    replies = yield from _for_each_queue([message for message in messages if message.kind == REPLY], _reply)
    return Delivery([*delivered, *replies], len(running) if is_postponed else 0, any(replies.values()))


def _for_each_queue[T](
    messages: Sequence[Message], send: Callable[[str, list[Message]], Plan[dict[Message, T]]]
) -> Plan[dict[Message, T]]:
    """Leaves out the messages for a queue that fails."""
    results: dict[Message, T] = {}
    for queue in dict.fromkeys(message.queue for message in messages):
        with suppress(StoreUnavailable, ScriptFault):
            results |= yield from send(queue, [message for message in messages if message.queue == queue])
    return results


def _cancel(queue: str, messages: list[Message], states: Sequence[JobState] = ()) -> Plan[dict[Message, ActionResult]]:
    replies = yield from Pipeline([_cancel_call(queue, message, states) for message in messages])
    for message, reply in zip(messages, replies, strict=True):
        if reply.answer is ResultCode.NOT_FOUND:
            for other in (yield from find_queues_with(f"job:{message.child}")):  # an operator may have moved it
                yield from _cancel_call(other, message)
    return dict(zip(messages, replies, strict=True))


def _cancel_call(queue: str, message: Message, states: Sequence[JobState] = ()) -> Call[ActionResult]:
    interrupt = message.outcome != b"later"
    call = cancel_call(queue, message.child, action_id=message.id, allowed_states=states, interrupt=interrupt)
    return replicated(call, ReplicaWait.IN_CLUSTER)


def _reply(queue: str, messages: list[Message]) -> Plan[dict[Message, bool]]:
    replies = [(message.parent, message.child, message.outcome) for message in messages]
    has_large_values = yield from receive_replies_call(queue, replies)
    return dict.fromkeys(messages, has_large_values)
