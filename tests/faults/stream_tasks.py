"""A workflow whose text differs in each attempt, and that stalls until a file exists."""

import asyncio
import os
from pathlib import Path

from leaseforge import AsyncSteps, current_context, task


async def write(name: str, folder: str) -> str:
    ctx, words = current_context(), []

    def say(word: str) -> None:
        words.append(word)
        ctx.emit(word)

    say(f"{name}@{ctx.attempt} ")
    while not Path(folder, name).exists():
        say(f"{os.getpid()} ")
        await asyncio.sleep(0.02)
    if name == "failure" and not ctx.job.failures:
        raise ConnectionError
    say("done\n")
    return "".join(words)


@task(name="story", retry_delay=0)
async def story(folder: str) -> str:
    steps, text = AsyncSteps(), ""
    for name in ("kill", "failure", "freeze", "server", "restart"):
        text += await steps.run(name, write, name, folder)
    return text
