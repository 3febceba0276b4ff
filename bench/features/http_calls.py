"""The HTTP calls for one item of a benchmark row. Each function raises WorkloadFailed for a wrong response."""

import httpx

from bench.harness.server import QUEUE, WorkloadFailed


def run_job(http: httpx.Client, task: str, status: str = "completed", **payload: int) -> None:
    """Enqueues a job, and waits until it has this status."""
    reply = http.post("/api/jobs?wait=30", json={"type": task, "queue": QUEUE, "payload": payload})
    if reply.json().get("status") != status:
        raise WorkloadFailed(f"the job is not {status}: {reply.text[:300]}")


def run_both(http: httpx.Client) -> None:
    """Runs a plain job, and one that dies without a hook."""
    _enqueue(http, "clean_up")
    run_job(http, "without_hook", "dead")


def follow_stream(http: httpx.Client, count: int) -> None:
    """Enqueues a job that emits this number of values, and reads them."""
    reply = http.get(f"/api/jobs/{_enqueue(http, 'write_words', count=count)}/stream")
    if reply.text.count("event: value") != count:
        raise WorkloadFailed(f"the stream does not have {count:,} values: {reply.text[:300]}")


def _enqueue(http: httpx.Client, task: str, **payload: int) -> str:
    reply = http.post("/api/jobs", json={"type": task, "queue": QUEUE, "payload": payload})
    if reply.is_error:
        raise WorkloadFailed(f"the server refused the job: {reply.text[:300]}")
    return str(reply.json()["id"])
