"""The context variables of attempts. Sentry, structlog and other libraries keep their state in them."""

import decimal
import sys
from contextvars import Context, copy_context

from leaseforge.model.claim import Claim
from leaseforge.observability import sentry


class AttemptVariables:
    """Creates context variables for each attempt, so that nothing that one job sets shows in another.

    Create it after the imports and the lifespan. A copy of the variables shares their values, so the two mutable values
    that tasks commonly change are copied too: Sentry's scopes and the context of `decimal`.
    """

    def __init__(self) -> None:
        self._initial = copy_context()
        self._decimal = next((value for value in self._initial.values() if isinstance(value, decimal.Context)), None)

    def create(self, claim: Claim | None, is_async: bool = False) -> Context:
        """A coroutine starts with the worker's values. A `def` task starts with none, like any new thread."""
        if is_async:
            variables = self._initial.copy()
            if self._decimal is not None:
                variables.run(decimal.setcontext, self._decimal.copy())
        else:
            variables = Context()
        if "sentry_sdk" in sys.modules:
            tags = {} if claim is None else sentry.job_tags(claim.id, claim.type, claim.queue)
            variables.run(sentry.fork_scopes, self._initial, tags)
        return variables
