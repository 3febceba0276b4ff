"""What workers do, as flows for the explorer."""

from typing import Any

from leaseforge.core.transitions.claim.exchange import ExchangeResult, exchange_call
from leaseforge.core.transitions.claim.leases import renew_call
from leaseforge.core.transitions.settle.settlements import Outcome, Settlement
from leaseforge.model.claim import Claim
from tests.interleavings.explorer import TurnStore
from tests.support.live_queue import LEASE_MS, settlement


class FlowWorker:
    """A worker with one queue and its numbered exchanges. `run_id` tells it from others, and from LiveQueue's own."""

    def __init__(self, store: TurnStore, queue: str = "line", *, run_id: str = "flow") -> None:
        self.store = store
        self.queue = queue
        self.run_id = run_id
        self.number = 0

    async def exchange(self, want: int = 0, *settlements: Settlement, again: bool = False) -> ExchangeResult:
        """The next exchange, or the last one sent `again`."""
        self.number += not again
        call = exchange_call(
            self.queue,
            run_id=self.run_id,
            number=self.number,
            lease_ms=LEASE_MS,
            want=want,
            settlements=settlements,
        )
        return await self.store.run(call)

    async def claim(self, want: int = 1) -> tuple[Claim, ...]:
        return (await self.exchange(want)).claimed

    async def settle(self, claimed: Claim, outcome: Outcome = Outcome.COMPLETE, **details: Any) -> str:
        """Ends one attempt: the state it led to, or fenced, or already_done."""
        answer = await self.exchange(0, settlement(claimed, outcome, **details))
        return str(answer.states[0] or answer.settled[0])

    async def renew(self, *held: Claim) -> tuple[str, ...]:
        pairs = [(job.id, job.token) for job in held]
        answers = await self.store.run(renew_call(self.queue, lease_ms=LEASE_MS, leases=pairs))
        return tuple(str(answer) for answer in answers)
