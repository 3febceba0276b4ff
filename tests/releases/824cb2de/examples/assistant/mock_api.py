"""A mock of a model's API. `PUT /faults` makes it misbehave, and `GET /calls` lists what it has received."""

import asyncio
import time
from collections.abc import AsyncIterator
from dataclasses import dataclass
from typing import Annotated

from fastapi import Body, FastAPI, HTTPException
from fastapi.responses import StreamingResponse


@dataclass
class Faults:
    """The limits and the failures of the API."""

    status: int = 200
    """Any other status refuses all calls."""
    retry_after: str = "1"
    tokens_per_second: float = 100_000
    stall_on: str | None = None
    """A reply stalls halfway while its prompt contains this text."""


@dataclass
class Call:
    """A request and its outcome."""

    texts: list[str]
    status: int
    is_streaming: bool = False


app = FastAPI()
app.state.faults = Faults()
app.state.busy_until = 0.0
calls: list[Call] = []


@app.put("/faults")
async def set_faults(faults: Faults) -> None:
    app.state.faults = faults


@app.get("/calls")
async def list_calls() -> list[Call]:
    return calls


@app.post("/complete")
async def complete(prompt: Annotated[str, Body(embed=True)]) -> StreamingResponse:
    """Streams the prompt in capitals. A prompt that starts with "Research:" first gets two requests to search."""
    call = admit([prompt])
    reply = prompt.removeprefix("Translate: ").upper()
    if prompt.startswith("Research:"):
        searches = prompt.count("Found:")
        reply = f"search topic {searches + 1}" if searches < 2 else "The answer is 42."
    return StreamingResponse(stream(call, reply), media_type="text/plain")


@app.post("/embed")
async def embed(texts: Annotated[list[str], Body(embed=True)]) -> list[list[float]]:
    admit(texts)
    return [[len(text)] for text in texts]


def admit(texts: list[str]) -> Call:
    """Records a call, or refuses it. The limit allows a burst of two seconds' tokens."""
    faults, now = app.state.faults, time.monotonic()
    busy_until = max(app.state.busy_until, now) + sum(map(len, texts)) / 4 / faults.tokens_per_second
    call = Call(texts, faults.status)
    if not all(texts):
        call.status = 400
    elif busy_until > now + 2:
        call.status = 429
    calls.append(call)
    if call.status != 200:
        raise HTTPException(call.status, headers={"Retry-After": faults.retry_after})
    app.state.busy_until = busy_until
    return call


async def stream(call: Call, reply: str) -> AsyncIterator[str]:
    call.is_streaming = True
    try:
        yield reply[: len(reply) // 2]
        while (text := app.state.faults.stall_on) and text in call.texts[0]:  # noqa: ASYNC110
            await asyncio.sleep(0.05)
        yield reply[len(reply) // 2 :]
    finally:
        call.is_streaming = False
