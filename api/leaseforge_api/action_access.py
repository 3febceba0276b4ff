"""Connects a route to the rule of its action. Example: `@post("/pause", **performs(catalog.QUEUE_PAUSE))`."""

from typing import Any

from litestar import Request

from leaseforge.store.async_store import Store
from leaseforge_auth.access.route_access import (
    AUDIT,
    CHECKS_QUEUES,
    REFUSAL_AUDIT,
    Declaration,
    any_identity,
    permission,
)
from leaseforge_auth.audit.action import SCOPE_KEY
from leaseforge_control.actions.catalog import ActionRule, Scope
from leaseforge_control.actions.context import ActionContext
from leaseforge_control.reads.limited_store import limit_store
from leaseforge_control.reads.reader import Reader

RULE = "rule"


class ActionDeclaration(Declaration):
    """Keyword arguments for the decorator of a route that runs an action."""

    status_code: int


def performs(rule: ActionRule, *, status_code: int = 200, **opt: Any) -> ActionDeclaration:
    """Declares a route that runs an action. The middleware checks the permission and audits the request."""
    audit = {AUDIT if rule.is_audited else REFUSAL_AUDIT: rule.audit}
    return {**confirms(rule, **audit, **{RULE: rule}, **opt), "status_code": status_code}


def confirms(rule: ActionRule, /, **opt: Any) -> Declaration:
    """Declares the form or dialog of an action. It needs the same permission."""
    opt |= {CHECKS_QUEUES: rule.scope is not Scope.GLOBAL}
    return permission(*rule.permissions, **opt) if rule.permissions else any_identity(**opt)


def action_context(request: Request[Any, Any, Any]) -> ActionContext:
    """Builds the first argument of an action, for a route declared with `performs`."""
    return context_of(request.scope, request.app.state.store)


def context_of(scope: Any, store: Store) -> ActionContext:
    """Does the same for routes that save the time of a dependency."""
    return ActionContext(scope["route_handler"].opt[RULE], scope["user"], scope.get(SCOPE_KEY), store)


def store_of(request: Request[Any, Any, Any]) -> Store:
    """Returns the store for the reads of a request. For a limited caller it has only the caller's queues."""
    identity = request.scope.get("user")
    return limit_store(request.app.state.store, identity.queues if identity else None)


def reader_of(request: Request[Any, Any, Any]) -> Reader:
    """Builds the reader for the caller of a request."""
    return Reader(request.app.state.store, request.user, request.app.state.history)
