"""Passes an answer to its readers while the model writes it."""

from provider import call_model

from leaseforge import current_context, task


@task(queue="model", cost=lambda prompt: len(prompt) / 4 + 100, priority=5, expires=600, keep_result=3600)
async def answer(prompt: str) -> str:
    whole = ""
    async with call_model("/complete", prompt=prompt) as response:
        async for text in response.aiter_text():
            current_context().emit(text)
            whole += text
    return whole
