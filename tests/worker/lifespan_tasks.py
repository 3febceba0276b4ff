"""Tasks with an App whose lifespan writes its phases to a file for each process, in $LIFESPAN_FOLDER."""

import asyncio
import os
import threading
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path

from leaseforge import App, Context, task


def record(phase: str) -> None:
    with Path(os.environ["LIFESPAN_FOLDER"], f"{os.getpid()}.phases").open("a") as file:
        file.write(f"{phase} ")


@asynccontextmanager
async def resources() -> AsyncIterator[asyncio.AbstractEventLoop]:
    if os.environ.get("LIFESPAN_FAULT") == "startup":
        threading.Thread(target=threading.Event().wait, name="forgotten-pool").start()
        raise ConnectionError("no database")
    record("startup")
    entered_in = asyncio.current_task()
    yield asyncio.get_running_loop()
    assert asyncio.current_task() is entered_in
    record("shutdown")
    if os.environ.get("LIFESPAN_FAULT") == "shutdown":
        threading.Event().wait()


app = App(lifespan=resources)


@task(isolate=True, max_attempts=1)
async def isolated(ctx: Context[asyncio.AbstractEventLoop]) -> int:
    assert ctx.state is asyncio.get_running_loop()
    record("job")
    return os.getpid()
