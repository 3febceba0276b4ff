"""Answers operators who ask for the stack of a running job."""

import threading
from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress

from leaseforge.features.workers.stacks import save_stack_call
from leaseforge.model.errors import StoreError
from leaseforge.store.sync_store import SyncStore
from leaseforge_worker.jobs.job import ClaimedJob


class StackReporter:
    """Stores stacks in Redis. It works in a thread, so that it answers while a task blocks the event loop."""

    def __init__(
        self,
        *,
        store: SyncStore,
        run_id: str,
        jobs: Callable[[], Iterable[ClaimedJob]],
        format_stack: Callable[[ClaimedJob], str],
    ) -> None:
        self._store = store
        self._run_id = run_id
        self._jobs = jobs
        self._format_stack = format_stack
        self._thread: threading.Thread | None = None

    def answer(self, job_ids: Sequence[str]) -> None:
        """Starts to answer these requests, unless it is busy. Redis repeats a request until it is answered."""
        if self._thread is None or not self._thread.is_alive():
            self._thread = threading.Thread(target=self._run, args=(job_ids,), name="stacks", daemon=True)
            with suppress(RuntimeError):  # the system refuses a thread. The caller must go on renewing leases
                self._thread.start()

    def _run(self, job_ids: Sequence[str]) -> None:
        with suppress(StoreError):
            for job_id in job_ids:
                self._store.run(save_stack_call(self._run_id, job_id, self._format_attempts(job_id)))

    def _format_attempts(self, job_id: str) -> str:
        """After a restart or a timeout, an ended attempt can run on beside the next one."""
        stacks = {job.claim.fence: self._format_stack(job) for job in self._jobs() if job.claim.id == job_id}
        running = sorted((fence, stack) for fence, stack in stacks.items() if stack)
        if len(running) == 1:
            return running[0][1]
        return "\n\n".join(f"Attempt with fencing token {fence}\n{stack}" for fence, stack in running)
