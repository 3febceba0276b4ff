"""The app `leaseforge.django`: makes `task.enqueue` of Leaseforge's own tasks follow the TASKS setting."""

from collections.abc import Callable
from typing import Any

from asgiref.sync import sync_to_async
from django.apps import AppConfig
from django.core.signals import setting_changed
from django.db import connection, transaction

from leaseforge.client import default, eager_mode
from leaseforge.django.aliases import default_options
from leaseforge.model.config import EagerMode


class LeaseforgeConfig(AppConfig):  # type: ignore[misc]  # Django has no types
    """Applies the options `url`, `on_commit` and `eager`, also after `override_settings`."""

    name = "leaseforge.django"
    label = "leaseforge"
    _url: str | None = None
    _eager: EagerMode | None = None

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
        default.deferral = OnCommit() if options.get("on_commit") else None


class OnCommit:
    """The `Deferral` of the option `on_commit`."""

    def defer(self, store: Callable[[], object]) -> bool:
        """Calls `store` when the transaction of the default database commits. Returns False if there is none."""
        if not connection.in_atomic_block:
            return False
        transaction.on_commit(store)
        return True

    async def adefer(self, store: Callable[[], object]) -> bool:
        """`defer` for asyncio. Only the thread of the ORM knows the transaction."""
        return await sync_to_async(self.defer)(store)
