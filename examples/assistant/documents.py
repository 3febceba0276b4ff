"""Translates a large document in parts."""

from pathlib import Path

from provider import complete

from leaseforge import Steps, task

PART_LENGTH = 20_000


def load(name: str) -> str:
    return Path("texts", Path(name).name).read_bytes().decode()  # stands for your database or object store


@task
def translate(name: str) -> str:
    steps = Steps()
    text = steps.run("load", load, name)
    parts = [text[start : start + PART_LENGTH] for start in range(0, len(text), PART_LENGTH)]
    return "".join(steps.map("parts", [complete.job(f"Translate: {part}") for part in parts]))
