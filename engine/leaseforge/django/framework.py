"""The `Framework` for Django. It works without the app, and also with a Django that has no tasks."""

import sys
from collections.abc import Awaitable, Callable, Sequence
from functools import partial

from leaseforge.django import connections
from leaseforge.model.job_request import NewJob
from leaseforge.tasks.enqueuer import JobHandle
from leaseforge.tasks.frameworks import Framework, StepWatcher
lazy from leaseforge.django import table, transactions
lazy from leaseforge.django.step_writes import ConnectionWatcher
lazy from leaseforge.guards.open_writes import current_step
lazy from leaseforge.transactions.sender import Relay


class Django(Framework):
    """See `Framework`."""

    task_modules = ("leaseforge.django.tasks", "leaseforge.django.project")
    no_tasks_advice = "define them in tasks.py of an app in INSTALLED_APPS"

    def defer[Result](self, job: NewJob[Result], *, waits_by_default: bool) -> JobHandle[Result] | None:
        """Joins the `atomic` block of this thread."""
        found = transactions.find_transaction(waits_by_default=waits_by_default)
        return None if found is None else transactions.enqueue_on_commit(job, found)

    async def call_in_transaction[T](self, function: Callable[[], T]) -> T | None:
        """Calls the function in the thread of Django's ORM."""
        return await transactions.try_in_orm_thread(function)

    def list_relays(self) -> Sequence[tuple[str, Relay]]:
        """Returns one relay for each database that jobs can join."""
        aliases = table.list_aliases() if connections.has_database() else ()
        return [(alias, partial(table.relay, alias)) for alias in aliases]

    def after_fork(self) -> None:
        """Only the parent process ends its open blocks."""
        connections.note_inherited_transactions()

    def is_set_up(self) -> bool:
        """True after `django.setup()`."""
        return "django.apps" in sys.modules and sys.modules["django.apps"].apps.ready

    def wrap[T](self, function: Callable[..., T]) -> Callable[..., T]:
        """Treats each call like a request."""
        return connections.with_connections(function)

    def wrap_async[T](self, function: Callable[..., Awaitable[T]]) -> Callable[..., Awaitable[T]]:
        """Treats each call like an ASGI request."""
        return connections.with_async_connections(function)

    def watch_step(self) -> StepWatcher | None:
        """Watches the connections of this thread."""
        step = current_step.get()
        return ConnectionWatcher(step) if step is not None and connections.has_database() else None
