"""The operator who acts, and the places that record the action."""

from dataclasses import dataclass
from typing import Any

import structlog
from litestar import Request
from litestar.di import NamedDependency

from leaseforge.store.async_store import Store
from leaseforge_auth.access.identity import Identity
from leaseforge_auth.audit.action import action_of
from leaseforge_control.live.poller import Live

log = structlog.get_logger()


@dataclass(frozen=True, slots=True)
class ActionContext:
    """The audited request that asks for an action.

    With `live`, open pages show the result at once. Programs may act many times a second, so for them it is None.
    """

    request: Request[Any, Any, Any]
    store: Store
    live: Live | None = None

    @property
    def identity(self) -> Identity:
        """The user or token that acts."""
        identity: Identity = self.request.user
        return identity

    @property
    def reason(self) -> str:
        """The reason given in the request, "" without one."""
        return action_of(self.request).reason

    def note(self, **details: Any) -> None:
        """Adds details to the audit entry."""
        action_of(self.request).note(**details)

    def log(self, event: str, **fields: Any) -> None:
        """Logs a finished action with its user and reason."""
        log.info(event, **fields, user=self.identity.username, reason=self.reason or None)
        if self.live is not None:
            self.live.refresh(self.request.auth)


def action_context(request: Request[Any, Any, Any], store: NamedDependency[Store]) -> ActionContext:
    """Provides `context` to the routes of the API."""
    return ActionContext(request, store)
