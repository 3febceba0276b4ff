"""The app `leaseforge.django`: makes `task.enqueue` of Leaseforge's own tasks follow the TASKS setting."""

import itertools
import logging
from collections.abc import Callable
from typing import Any
from weakref import WeakKeyDictionary, WeakValueDictionary

from asgiref.sync import sync_to_async
from django.apps import AppConfig
from django.core.signals import setting_changed
from django.db import DEFAULT_DB_ALIAS, connection, connections, transaction

from leaseforge.client import default, eager_mode
from leaseforge.django.aliases import default_options
from leaseforge.model.config import EagerMode
from leaseforge.model.errors import IdempotencyConflict, TooManyQueues


class LeaseforgeConfig(AppConfig):  # type: ignore[misc]  # Django has no types
    """Applies the options `url` and `on_commit` and those of eager mode, also after `override_settings`."""

    name = "leaseforge.django"
    label = "leaseforge"
    _url: str | None = None
    _eager: EagerMode | None = None
    _copies_variables: bool | None = None

    def ready(self) -> None:
        """Applies the settings."""
        self._apply("TASKS")
        setting_changed.connect(self._apply)

    def _apply(self, setting: str, **_: Any) -> None:
        if setting != "TASKS":
            return
        options = default_options()
        if (url := options.get("url") or None) != self._url:  # without one, the program's own `configure` stays
            default.configure(url=url)
            self._url = url
        if (eager := options.get("eager")) != self._eager:
            eager_mode.set_mode(eager)
            self._eager = eager
        if (copies_variables := options.get("eager_copies_variables")) != self._copies_variables:
            eager_mode.set_copies_variables(copies_variables)
            self._copies_variables = copies_variables
        default.deferral = OnCommit() if options.get("on_commit") else None


class OnCommit:
    """The `Deferral` of the option `on_commit`."""

    def defer(self, store: Callable[[], object]) -> bool:
        """Calls `store` when the transaction of the default database commits. Returns False if there is none."""
        if not connection.in_atomic_block:
            return False
        transaction.on_commit(_CommitHook(store))
        return True

    async def adefer(self, store: Callable[[], object]) -> bool:
        """`defer` for asyncio. Only the thread of the ORM knows the transaction."""
        return await sync_to_async(self.defer)(store)


_numbers = itertools.count()
_hooks: WeakKeyDictionary[object, WeakValueDictionary[int, "_CommitHook"]] = WeakKeyDictionary()
"""The hooks of each connection that have not run, in order. Weak, because Django drops them at a rollback."""


class _CommitHook:
    """Stores one job. Django runs no further hook after an error, so a refusal is raised by the last job's hook."""

    def __init__(self, store: Callable[[], object]) -> None:
        self.refusal: Exception | None = None
        self._store = store
        self._number = next(_numbers)
        self._waiting = _hooks.setdefault(connections[DEFAULT_DB_ALIAS], WeakValueDictionary())
        self._waiting[self._number] = self

    def __call__(self) -> None:
        self._waiting.pop(self._number, None)
        try:
            self._store()
        except (IdempotencyConflict, TooManyQueues) as error:
            # Also logged, because only the first one is raised, and another hook may fail before that.
            logging.getLogger("leaseforge").warning("a job was refused at the commit: %s", error)
            self.refusal = self.refusal or error
        if self.refusal is not None:
            following = next((hook for number, hook in self._waiting.items() if number > self._number), None)
            if following is None:
                raise self.refusal
            following.refusal = self.refusal
