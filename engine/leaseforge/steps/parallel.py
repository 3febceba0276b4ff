"""Coordinates the steps of one attempt that run at the same time, each in its own branch (an asyncio task)."""

import asyncio
from collections.abc import Generator
from contextlib import contextmanager
from typing import Any


class ParallelSteps:
    """Counts the running steps, and lets one failed step at a time decide how the attempt goes on.

    The generators are parts of plans: see `attempt`.
    """

    def __init__(self) -> None:
        self.running = 0
        self._idle: asyncio.Event | None = None
        self._decided: asyncio.Event | None = None
        self._failed_branches: set[object] = set()

    @property
    def is_deciding(self) -> bool:
        """True while a failed step waits for the others, or stores the failures."""
        return self._decided is not None

    @property
    def is_busy(self) -> bool:
        """True while a step runs or decides."""
        return self.running > 0 or self.is_deciding

    @property
    def has_sibling_failed(self) -> bool:
        """True if a step has failed for good in another branch, and none in this one."""
        return bool(self._failed_branches) and _current_branch() not in self._failed_branches

    def mark_branch_failed(self) -> None:
        """Notes that a step of this branch has failed for good."""
        self._failed_branches.add(_current_branch())

    def __enter__(self) -> None:
        """Counts a step as running, until its result is stored or its function has raised."""
        self.running += 1

    def __exit__(self, *_: object) -> None:
        self.running -= 1
        if not self.running and self._idle is not None:
            self._idle.set()
            self._idle = None

    def wait_until_idle(self) -> Generator[asyncio.Event]:
        """Waits until no step runs."""
        while self.running:
            self._idle = self._idle or asyncio.Event()
            yield self._idle

    def wait_for_others(self) -> Generator[asyncio.Event | None]:
        """Lets the other branches start their steps, and waits for these too."""
        yield None
        yield from self.wait_until_idle()

    @contextmanager
    def decide(self) -> Generator[None]:
        """Makes other steps wait in `wait_for_decision`."""
        decided = self._decided = asyncio.Event()
        try:
            yield
        finally:
            self._decided = None
            decided.set()

    def wait_for_decision(self) -> Generator[asyncio.Event]:
        """Waits while another step decides."""
        while self._decided is not None:
            yield self._decided


def is_branch_cancelled() -> bool:
    """Returns whether the task has asked to cancel this branch."""
    branch = _current_branch()
    return branch is not None and branch.cancelling() > 0


def _current_branch() -> asyncio.Task[Any] | None:
    try:
        return asyncio.current_task()
    except RuntimeError:  # a `def` task has only one branch
        return None
