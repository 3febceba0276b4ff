"""Starts, streams and stops answers."""

import json
from collections.abc import AsyncIterator

from answers import answer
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
    return StreamingResponse(events(job.id), media_type="text/event-stream", headers={"X-Accel-Buffering": "no"})


async def events(job_id: str) -> AsyncIterator[str]:
    async for event in client.stream(job_id):
        if event.kind == "end" and event.value == "completed":  # the stream may have had a gap
            yield f"event: result\ndata: {json.dumps(await client.result(job_id))}\n\n"
        yield f"event: {event.kind}\ndata: {json.dumps(event.value)}\n\n"
