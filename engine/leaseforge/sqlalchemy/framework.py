"""The `Framework` for SQLAlchemy. Its jobs join a transaction only through `enqueue_on_commit`."""

import sys
from collections.abc import Sequence
from typing import Any

from leaseforge.tasks.frameworks import Framework, StepWatcher
lazy from leaseforge.guards.open_writes import current_step
lazy from leaseforge.sqlalchemy.step_writes import SessionWatcher, watch_sqlalchemy
lazy from leaseforge.transactions.sender import Relay

relays: list[tuple[str, Relay]] = []
"""Filled by `relay_from`. The names have no secrets."""


class SQLAlchemy(Framework):
    """See `Framework`."""

    def list_relays(self) -> Sequence[tuple[str, Relay]]:
        """Returns the relays that `relay_from` has added."""
        return relays

    def prepare(self) -> None:
        """A task may begin a transaction before its first step."""
        watch_sqlalchemy()

    def watch_step(self) -> StepWatcher | None:
        """Watches the sessions of the attempt."""
        step = current_step.get()
        return SessionWatcher(step) if step is not None and watch_sqlalchemy() else None

    def identify_row(self, value: Any) -> tuple[object] | None:
        """A row that is not flushed has the key None."""
        return (sys.modules["sqlalchemy"].inspect(value).identity,) if hasattr(type(value), "__mapper__") else None
