"""Starts, streams and stops answers."""

import json
from collections.abc import AsyncIterator
from typing import Any

from answers import answer, output
from fastapi import FastAPI
from fastapi.responses import JSONResponse, StreamingResponse

from leaseforge import AsyncClient, JobNotFound

app = FastAPI()
app.add_exception_handler(JobNotFound, lambda *_: JSONResponse("no such answer", 404))
client = AsyncClient()


@app.post("/answers")
async def start(prompt: str) -> str:
    return (await answer.aenqueue(prompt)).id


@app.post("/answers/{job_id}/stop")
async def stop(job_id: str) -> bool:
    return await client.cancel(job_id)


@app.get("/answers/{job_id}")
async def follow(job_id: str) -> StreamingResponse:
    job = await client.job(job_id)
    return StreamingResponse(events(job.id), media_type="text/event-stream")


async def events(job_id: str) -> AsyncIterator[str]:
    last_id, state = "0", ""
    while state not in ("completed", "dead", "cancelled"):
        state = (await client.job(job_id)).state  # first, so that the last read misses nothing
        streams: Any = await output.xread({f"output:{job_id}": last_id}, block=250)
        for entry_id, fields in streams[0][1] if streams else []:
            last_id = entry_id
            yield f"data: {json.dumps(fields)}\n\n"
    yield f"event: end\ndata: {state}\n\n"
