"""Runs the journal's writer in a process that kills itself before or after its nth call to Redis."""

import asyncio
import os
import signal
from typing import Any

from leaseforge.common.redis_url import parse_redis_url
from leaseforge.features.journal.writer import run_journal
from leaseforge.store.async_store import Store


class DyingStore(Store):
    """Kills the process at one of its calls: at step 2n before call n, at step 2n + 1 after it."""

    step = 0

    async def run(self, work: Any) -> Any:
        self._die_at_last_step()
        answer = await super().run(work)
        self._die_at_last_step()
        return answer

    def _die_at_last_step(self) -> None:
        if self.step == int(os.environ["LAST_STEP"]):
            os.kill(os.getpid(), signal.SIGKILL)
        self.step += 1


if __name__ == "__main__":
    store = DyingStore(parse_redis_url(os.environ["LEASEFORGE_REDIS_URL"]))
    asyncio.run(run_journal(store, os.environ["LEASEFORGE_PG_DSN"], stop=asyncio.Event()))
