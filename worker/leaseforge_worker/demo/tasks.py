"""Demo tasks for `leaseforge worker --demo`."""

import asyncio
from typing import Annotated, Any

import msgspec

from leaseforge.tasks.context import Context
from leaseforge.tasks.decorator import task
from leaseforge.tasks.registry import Registry
from leaseforge_worker.demo.pdf import one_page

MAX_SLEEP_MS = 3_600_000


class SleepPayload(msgspec.Struct, forbid_unknown_fields=True):
    """Payload of `sleep`: the duration in milliseconds, at most one hour."""

    duration_ms: Annotated[int, msgspec.Meta(ge=0, le=MAX_SLEEP_MS)] = 1000


class PdfPayload(msgspec.Struct):
    """Payload of `generate_pdf`: the text of the page."""

    title: Annotated[str, msgspec.Meta(max_length=200)] = "Leaseforge"
    lines: Annotated[list[Annotated[str, msgspec.Meta(max_length=200)]], msgspec.Meta(max_length=60)] = []


class FailPayload(msgspec.Struct):
    """Payload of `fail`: the message of the error."""

    message: Annotated[str, msgspec.Meta(max_length=200)] = "this task always fails"


class DemoFailure(Exception):
    """The error that `fail` raises."""


@task(max_attempts=3, retry_delay=1)
async def echo(_ctx: Context, payload: Any) -> Any:
    """Returns its payload."""
    return payload


@task(max_attempts=3, retry_delay=1)
async def sleep(_ctx: Context, payload: SleepPayload | None) -> None:
    """Sleeps for the given time."""
    await asyncio.sleep((payload or SleepPayload()).duration_ms / 1000)


@task(max_attempts=3, retry_delay=1)
async def fail(_ctx: Context, payload: FailPayload | None) -> None:
    """Always fails."""
    raise DemoFailure((payload or FailPayload()).message)


@task(max_attempts=3, retry_delay=1)
def generate_pdf(ctx: Context, payload: PdfPayload | None) -> bytes:
    """Returns a PDF with a title and lines of text."""
    page = payload or PdfPayload()
    return one_page(page.title, [*page.lines, f"Job {ctx.job_id}, attempt {ctx.attempt}"])


TASKS = Registry([echo, sleep, fail, generate_pdf])
