"""Translates a document that is too large for Redis."""

import asyncio
import hashlib
from pathlib import Path
from uuid import uuid4

from provider import complete

from leaseforge import Steps, task

FOLDER = Path("texts")
PART_LENGTH = 20_000


def save(text: str) -> str:
    name = hashlib.sha256(text.encode()).hexdigest()
    FOLDER.mkdir(exist_ok=True)
    draft = FOLDER / f"{uuid4()}.tmp"
    draft.write_bytes(text.encode())
    draft.replace(FOLDER / name)  # readers never see half a file
    return name


def load(name: str) -> str:
    return (FOLDER / Path(name).name).read_bytes().decode()


@task(queue="model", cost=PART_LENGTH / 2, max_attempts=3, expires=86_400)
async def translate_part(name: str, start: int) -> str:
    text = await asyncio.to_thread(load, name)
    translation = await complete(f"Translate: {text[start : start + PART_LENGTH]}")  # a plain call, not a job
    return await asyncio.to_thread(save, translation)


@task
def translate(name: str) -> str:
    starts = range(0, len(load(name)), PART_LENGTH)
    parts = Steps().map("parts", [translate_part.job(name, start) for start in starts])
    return save("".join(load(part) for part in parts))
