"""Carries the requests of steps from a handler's thread or child process to the event loop."""

import threading
from collections.abc import Callable
from functools import partial

from leaseforge.model.jobs import ResultCode
from leaseforge.tasks.registry import Registry
from leaseforge.tasks.step_requests import Deliver, StepReply, StepRequest
from leaseforge.tasks.step_runner import StepRunner
from leaseforge_worker.jobs import outcomes
from leaseforge_worker.jobs.job import ClaimedJob
from leaseforge_worker.jobs.steps import create_step_runner
from leaseforge_worker.runtime.event_loop import in_event_loop

Submit = Callable[[ClaimedJob, StepRequest, Deliver], None]


class StepRequests:
    """Passes requests to `submit` on the event loop, unless their attempt no longer counts."""

    def __init__(self, tasks: Registry, submit: Submit) -> None:
        self._tasks = tasks
        self._submit = submit
        self._send_soon = in_event_loop(self.send)
        self._loop_thread_id = threading.get_ident()

    def create_runner(self, job: ClaimedJob) -> StepRunner:
        """Creates the runner for a handler in this process."""
        task = self._tasks.get(job.claim.type)
        if task is None or job.policy is None:
            raise AssertionError("a handler runs only with a task and a policy")
        return create_step_runner(
            job.claim,
            job,
            task,
            max_attempts=job.policy.max_attempts,
            thread_id=job.thread_id or self._loop_thread_id,
            send=partial(self.send, job),
        )

    def send(self, job: ClaimedJob, request: StepRequest, deliver: Deliver) -> None:
        """Callable from any thread. A step that ends after a stop request counts if a handler's result would."""
        if job.ended or (job.stop is not None and outcomes.is_too_late(job)):
            deliver(StepReply(ResultCode.FENCED))
        elif threading.get_ident() == self._loop_thread_id:
            self._submit(job, request, deliver)
        else:
            self._send_soon(job, request, deliver)
