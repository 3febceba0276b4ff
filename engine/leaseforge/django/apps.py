"""The app `leaseforge.django`: makes `task.enqueue` of Leaseforge's own tasks follow the TASKS setting."""

import leaseforge.django.version  # noqa: F401

# isort: split

from typing import Any

from django.apps import AppConfig
from django.core.signals import setting_changed
from django.db.models.signals import post_migrate

from leaseforge.client import default, eager_mode
from leaseforge.common.config import EagerMode
from leaseforge.django.aliases import default_options
from leaseforge.django.table import create_table


class LeaseforgeConfig(AppConfig):
    """Applies the option `url` and those of eager mode, also after `override_settings`."""

    name = "leaseforge.django"
    label = "leaseforge"
    _url: str | None = None
    _eager: EagerMode | None = None
    _copies_variables: bool | None = None

    def ready(self) -> None:
        """Applies the settings, and lets `migrate` create the table of pending jobs."""
        self._apply("TASKS")
        setting_changed.connect(self._apply)
        post_migrate.connect(create_table)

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
