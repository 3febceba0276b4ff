"""The exchange of a worker, which settles attempts and claims jobs, and the calls of a standing claim."""

from collections.abc import Sequence
from typing import Any

import msgspec

from leaseforge.core.transitions.claim.replies import read_claim
from leaseforge.core.transitions.settle.settlements import Settlement, pack_settlements
from leaseforge.model import limits
from leaseforge.model.claim import Claim
from leaseforge.model.errors import ScriptFault
from leaseforge.model.keys import claim_key
from leaseforge.model.records import TracedTransition, read_traced_transitions
from leaseforge.model.states import JobState, ResultCode
from leaseforge.store.call import Call, script_call


class ExchangeResult(msgspec.Struct, frozen=True):
    """The result of an exchange.

    `settled` (ok, fenced or already_done) and `states` (None unless ok) are in the order of the settlements.
    `status` is ok, empty, paused or already_done. The last means that the number was used before: `claimed` then holds
    the jobs of that claim that still run. `wait_ms` is the time until the rate limit allows another claim, unless
    another worker waits for that time. `more` is the number of further jobs that can be claimed now, and `spare` the
    number that `max_running` allows.
    """

    settled: tuple[ResultCode, ...]
    states: tuple[JobState | None, ...]
    claimed: tuple[Claim, ...]
    status: ResultCode
    wait_ms: int | None
    more: int
    transitions: tuple[TracedTransition, ...] = ()
    spare: int | None = None


def exchange_call(
    queue: str,
    *,
    run_id: str,
    number: int,
    lease_ms: int,
    want: int,
    settlements: Sequence[Settlement] = (),
    lane: int = 0,
    needs_token: bool = False,
) -> Call[ExchangeResult]:
    """Settles ended attempts and claims up to `want` jobs in one round trip, at most 200 of each.

    After a lost reply, send the same `number` again: nothing is settled or claimed twice. Raises ScriptFault if one
    part failed inside Redis. Calls that are under way at the same time need different lanes.
    With `needs_token` it takes the queue's wake token. If there is none, it does nothing and its status is refused.
    """
    if not 0 <= want <= limits.CHUNK or len(settlements) > limits.CHUNK:
        raise ValueError(f"an exchange carries at most {limits.CHUNK} settlements and claims")
    return script_call(
        "exchange",
        queue,
        (
            ("run_id", run_id),
            ("number", number),
            ("lease_ms", lease_ms),
            ("want", want),
            ("needs_token", int(needs_token)),
        ),
        lambda raw: _read_exchange(queue, raw),
        pack_settlements(queue, settlements),
        claim=claim_key(queue, run_id, lane),
    )


def withdraw_claim_call(queue: str, *, run_id: str, number: int, lease_ms: int, lane: int) -> Call[bool]:
    """Keeps the exchange with this number from claiming. Returns False if it has claimed jobs already."""
    args = (("number", number), ("lease_ms", lease_ms))
    return script_call("withdraw_claim", queue, args, bool, claim=claim_key(queue, run_id, lane))


def put_wake_token_call(queue: str) -> Call[bool]:
    """Wakes the worker that has waited longest for the queue."""
    return script_call("put_wake_token", queue, (), bool)


def _read_exchange(queue: str, raw: Sequence[Any]) -> ExchangeResult:
    for part, reply in zip(("settle", "promote", "claim"), raw[:3], strict=True):
        if isinstance(reply, bytes):
            raise ScriptFault(f"{part} failed in queue {queue}: {reply.decode(errors='replace')}")
    results = raw[0]
    status, wait_ms, more, jobs, *spare = raw[2]
    return ExchangeResult(
        settled=tuple([_SETTLED[result] for result in results]),
        states=tuple([_STATES[result] for result in results]),
        claimed=tuple([read_claim(queue, row) for row in jobs]),
        status=ResultCode(status.decode()),
        wait_ms=wait_ms,
        more=more,
        transitions=read_traced_transitions(raw, 3),
        spare=spare[0] if spare else None,
    )


# The script returns one word per settled job: its new state, fenced or already_done. Two tables translate it, because
# creating enum members for each job is slow.
_STATES: dict[bytes, JobState | None] = {state.value.encode(): state for state in JobState}
_SETTLED = dict.fromkeys(_STATES, ResultCode.OK)
for _code in (ResultCode.FENCED, ResultCode.ALREADY_DONE):
    _SETTLED[_code.value.encode()] = _code
    _STATES[_code.value.encode()] = None
