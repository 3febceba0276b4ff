"""Passes an answer to its readers while the model writes it."""

import os

from provider import call_model
from redis.asyncio import Redis

from leaseforge import current_context, task

output = Redis.from_url(os.environ["OUTPUT_REDIS_URL"], decode_responses=True, max_connections=1000)


@task(queue="model", cost=lambda prompt: len(prompt) / 4 + 100, priority=5, expires=600, keep_result=3600)
async def answer(prompt: str) -> str:
    ctx = current_context()
    key, whole = f"output:{ctx.job_id}", ""
    async with call_model("/complete", prompt=prompt) as response:
        async for text in response.aiter_text():
            pipeline = output.pipeline()
            # Ids must rise, so a worker that has lost the job cannot write after its successor.
            pipeline.xadd(key, {"offset": len(whole), "text": text}, id=f"{ctx.fence}-*")
            pipeline.expire(key, 3600)
            await pipeline.execute()
            whole += text
    return whole
