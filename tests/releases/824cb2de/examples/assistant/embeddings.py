"""Sends the texts of many jobs in one call."""

import asyncio
import json

from provider import call_model

from leaseforge import current_context, task


class SharedCall:
    def __init__(self) -> None:
        self.texts: list[str] = []
        self.is_sent = False
        self.vectors = asyncio.create_task(self.send())

    async def send(self) -> list[list[float]]:
        await asyncio.sleep(0.05)  # other jobs join meanwhile
        self.is_sent = True
        async with call_model("/embed", texts=self.texts) as response:
            return list(json.loads(await response.aread()))

    async def join(self, text: str) -> list[float]:
        position = len(self.texts)
        self.texts.append(text)
        return (await asyncio.shield(self.vectors))[position]  # a cancelled job must not cancel the call


call: SharedCall | None = None


@task(queue="embeddings", max_attempts=3, retry_delay=1, expires=86_400)
async def embed(text: str) -> list[float]:
    global call
    if current_context().job.failures:  # retry alone, because one bad text fails a whole call
        return await SharedCall().join(text)
    if call is None or call.is_sent or len(call.texts) == 100:
        call = SharedCall()
    return await call.join(text)
