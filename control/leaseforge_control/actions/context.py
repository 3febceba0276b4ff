"""The operator who acts, and the places that record the action."""

from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

import structlog

from leaseforge.store.async_store import Store
from leaseforge_auth.access.identity import Identity
from leaseforge_auth.audit.action import Action

log = structlog.get_logger()


@dataclass(frozen=True, slots=True)
class ActionContext:
    """The user or token that acts, and the audit entry of the request.

    `refresh_pages` makes open pages show the result at once. Programs may act many times a second, so they have none.
    """

    identity: Identity
    audit: Action
    store: Store
    refresh_pages: Callable[[], None] | None = None

    @property
    def reason(self) -> str:
        """The reason given in the request, "" without one."""
        return self.audit.reason

    def note(self, **details: Any) -> None:
        """Adds details to the audit entry."""
        self.audit.note(**details)

    def finish(self, event: str, **fields: Any) -> None:
        """Logs a finished action with its user and reason, and refreshes open pages."""
        log.info(event, **fields, user=self.identity.username, reason=self.reason or None)
        if self.refresh_pages is not None:
            self.refresh_pages()
