"""The operator who acts, and the places that record the action."""

from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any

import structlog

from leaseforge.store.async_store import Store
from leaseforge_auth.access.identity import Identity
from leaseforge_auth.audit.action import Action
from leaseforge_auth.errors import NotPermitted
from leaseforge_control.actions.catalog import ActionRule, Scope
from leaseforge_control.reads.limited_store import limit_store

log = structlog.get_logger()


@dataclass(frozen=True, slots=True)
class ActionContext:
    """The rule of an action, the user or token that acts, and the audit entry of the request if it has one.

    `refresh_pages` makes open pages show the result at once. Programs may act many times a second, so they have none.
    """

    rule: ActionRule
    identity: Identity
    audit: Action | None
    store: Store
    refresh_pages: Callable[[], None] | None = None
    _queues: set[str] = field(default_factory=set, init=False)

    @property
    def reason(self) -> str:
        """The reason given in the request, "" without one."""
        return self.audit.reason if self.audit else ""

    @property
    def limited_store(self) -> Store:
        """Finds the subject of an action. For a limited caller it has only the caller's queues."""
        return limit_store(self.store, self.identity.queues)

    def authorize(self, *queues: str) -> None:
        """Raises NotPermitted unless the caller may do the action in these queues. `ALL_QUEUES` stands for all.

        An action with a queue calls this before its first change.
        """
        if self.rule.permissions and self.identity.permissions.isdisjoint(self.rule.permissions):
            raise NotPermitted(" or ".join(self.rule.permissions))
        self.identity.require_queues(*queues)
        self._queues.update(queues)

    def note(self, **details: Any) -> None:
        """Adds details to the audit entry."""
        if self.audit:
            self.audit.note(**details)

    def set_target(self, target: str) -> None:
        """Names the target in the audit entry."""
        if self.audit:
            self.audit.set_target(target)

    def finish(self, event: str, **fields: Any) -> None:
        """Logs a finished action with its user and reason, and refreshes open pages."""
        if self.rule.scope is Scope.QUEUES and not self._queues:
            raise RuntimeError(f"{self.rule.audit} must call authorize() with its queue")
        log.info(event, **fields, user=self.identity.username, reason=self.reason or None)
        if self.refresh_pages is not None:
            self.refresh_pages()
