"""Steps for task authors. `runner` has the rules, and the two classes here carry out what it yields."""

# ruff: noqa: ASYNC109 -- Redis watches the timeout of a wait, which outlasts the coroutine

import asyncio
import inspect
import threading
from collections.abc import Awaitable, Callable, Coroutine, Generator, Iterable, Mapping
from contextlib import closing, suppress
from datetime import datetime, timedelta
from functools import partial
from queue import SimpleQueue
from types import MethodType
from typing import TYPE_CHECKING, Any, Literal, NoReturn, cast, overload

from leaseforge.common.times import Seconds
from leaseforge.model.carried import capture_context, restore_lost_values
from leaseforge.model.job_request import NewJob
from leaseforge.model.steps import DEFAULT_WAIT_MS, Approval, ChildKey, StepFailed
from leaseforge.steps.attempt import StepCoroutine, StepPlan, StepsLoaded
from leaseforge.steps.requests import StepReply, StepRequest
from leaseforge.tasks.context import Context, Interrupted
from leaseforge.tasks.current import current_context
from leaseforge.tasks.errors import StepExit
from leaseforge.values.annotations import MISSING
lazy from leaseforge.steps.runner import StepRunner, open_runner

_COROUTINE_METHODS = frozenset({"run", "sleep", "wait_for", "approval", "call", "map"})
_TIMEOUT = timedelta(milliseconds=DEFAULT_WAIT_MS)


class Steps:
    """The steps of a job, for `def` tasks. Without `ctx` it uses the running task's context.

    After a crash, a retry or a wait, the task starts again from its first line. Finished steps then return their stored
    results. Use each name once in a job. A wait ends the attempt, so the job holds no slot while it waits.
    """

    def __init__(self, ctx: Context | None = None) -> None:
        self._runner = open_runner(ctx or current_context())

    def run[**P, T](self, name: str, function: Callable[P, T], /, *args: P.args, **kwargs: P.kwargs) -> T:
        """Calls the function, unless the step has finished. Returns the result, decoded to the return annotation.

        If the function raises, the attempt fails and is retried. Raises StepFailed if no retry is left.
        """
        return cast("T", self._drive(self._runner.run(name, function, args, kwargs)))

    def sleep(self, name: str, duration: Seconds | None = None, *, until: datetime | None = None) -> None:
        """Waits for a duration, or until a time."""
        self._drive(self._runner.sleep(name, duration, until))

    @overload
    def wait_for[T](self, name: str, type: type[T], *, timeout: Seconds = ..., signal: str | None = ...) -> T: ...
    @overload
    def wait_for(self, name: str, type: Any = ..., *, timeout: Seconds = ..., signal: str | None = ...) -> Any: ...
    def wait_for(
        self, name: str, type: Any = MISSING, *, timeout: Seconds = _TIMEOUT, signal: str | None = None
    ) -> Any:
        """Waits for `client.signal(job, name, value)`. Returns the value, decoded to `type`. Raises StepTimeout.

        Without `type`, the value must be plain JSON.
        With `signal`, it waits for the signal of that name instead. Several waits may name the same signal.
        """
        return self._drive(self._runner.wait_for(name, type, timeout, signal))

    def approval(self, name: str, question: str, *, timeout: Seconds = _TIMEOUT) -> Approval:
        """Waits until a person decides. The result is true only if they approved. Raises StepTimeout."""
        return self._drive(self._runner.approval(name, question, timeout))

    def call[T](self, name: str, job: NewJob[T], *, timeout: Seconds = _TIMEOUT) -> T:
        """Enqueues a child job and waits for its result. Raises StepFailed or StepTimeout."""
        return cast("T", self._drive(self._runner.map(name, [job], timeout, is_call=True))[0])

    @overload
    def map[K: ChildKey, T](
        self, name: str, jobs: Mapping[K, NewJob[T]], *, timeout: Seconds = ..., return_exceptions: Literal[False] = ...
    ) -> dict[K, T]: ...
    @overload
    def map[K: ChildKey, T](
        self, name: str, jobs: Mapping[K, NewJob[T]], *, timeout: Seconds = ..., return_exceptions: bool
    ) -> dict[K, T | StepFailed]: ...
    @overload
    def map[T](
        self, name: str, jobs: Iterable[NewJob[T]], *, timeout: Seconds = ..., return_exceptions: Literal[False] = ...
    ) -> list[T]: ...
    @overload
    def map[T](
        self, name: str, jobs: Iterable[NewJob[T]], *, timeout: Seconds = ..., return_exceptions: bool
    ) -> list[T | StepFailed]: ...
    def map(
        self,
        name: str,
        jobs: Iterable[NewJob[Any]] | Mapping[Any, NewJob[Any]],
        *,
        timeout: Seconds = _TIMEOUT,
        return_exceptions: bool = False,
    ) -> Any:
        """Enqueues up to 10,000 child jobs and waits until all have ended. Returns their results in order.

        A list must have equal jobs in every attempt. If jobs can change, pass a dictionary with strings or integers as
        keys. Every attempt then gets the keys that were started, with their results.

        Raises StepTimeout, or StepFailed if a child did not complete. `return_exceptions` returns these StepFailed
        errors as results instead.
        """
        return self._drive(self._runner.map(name, jobs, timeout, return_exceptions=return_exceptions))

    def _drive[T](self, plan: StepPlan[T]) -> T:
        self._runner.check_caller(is_blocking=True)
        reply: object = None
        with closing(plan):
            while True:
                try:
                    action, reply = plan.send(reply), None
                except StopIteration as end:
                    return cast("T", end.value)
                if isinstance(action, partial):
                    try:
                        reply = action(), None
                    except Interrupted:  # Celery's soft time limit is an Exception too, but no failure of the step
                        raise
                    except (Exception, StepExit) as error:
                        reply = None, error
                elif isinstance(action, StepRequest):
                    reply = self._send(action)

    def _send(self, request: StepRequest) -> StepReply:
        replies: SimpleQueue[StepReply] = SimpleQueue()
        self._runner.send(request, replies.put)
        return replies.get()  # a stopped attempt gets a reply too


class AsyncSteps:
    """`Steps` for `async def` tasks. Calls of `run` may be parallel, for example with `asyncio.gather`."""

    def __init__(self, ctx: Context | None = None) -> None:
        self._runner = open_runner(ctx or current_context())
        self._drive = _AsyncDriver(self._runner).drive

    if not TYPE_CHECKING:

        def __getattribute__(self, name: str) -> Any:
            """Records the calls of steps. No decorator does it, because mocks must still see `async def` methods."""
            value = super().__getattribute__(name)
            if name in _COROUTINE_METHODS and inspect.ismethod(value):
                return MethodType(_RecordedCall(value.__func__), value.__self__)
            return value

    @overload
    async def run[**P, T](
        self, name: str, function: Callable[P, Awaitable[T]], /, *args: P.args, **kwargs: P.kwargs
    ) -> T: ...
    @overload
    async def run[**P, T](self, name: str, function: Callable[P, T], /, *args: P.args, **kwargs: P.kwargs) -> T: ...
    async def run(self, name: str, function: Callable[..., Any], /, *args: Any, **kwargs: Any) -> Any:
        """See `Steps.run`. A `def` function runs in a thread, so that it does not block other jobs."""
        return await self._drive(self._runner.run(name, function, args, kwargs))

    async def sleep(self, name: str, duration: Seconds | None = None, *, until: datetime | None = None) -> None:
        """See `Steps.sleep`."""
        await self._drive(self._runner.sleep(name, duration, until))

    @overload
    async def wait_for[T](self, name: str, type: type[T], *, timeout: Seconds = ..., signal: str | None = ...) -> T: ...
    @overload
    async def wait_for(
        self, name: str, type: Any = ..., *, timeout: Seconds = ..., signal: str | None = ...
    ) -> Any: ...
    async def wait_for(
        self, name: str, type: Any = MISSING, *, timeout: Seconds = _TIMEOUT, signal: str | None = None
    ) -> Any:
        """See `Steps.wait_for`."""
        return await self._drive(self._runner.wait_for(name, type, timeout, signal))

    def approval(self, name: str, question: str, *, timeout: Seconds = _TIMEOUT) -> Coroutine[Any, Any, Approval]:
        """See `Steps.approval`."""
        approval = self._drive(self._runner.approval(name, question, timeout))
        return _PendingApproval(approval, partial(self._runner.refuse_unawaited, name))

    async def call[T](self, name: str, job: NewJob[T], *, timeout: Seconds = _TIMEOUT) -> T:
        """See `Steps.call`."""
        return cast("T", (await self._drive(self._runner.map(name, [job], timeout, is_call=True)))[0])

    @overload
    async def map[K: ChildKey, T](
        self, name: str, jobs: Mapping[K, NewJob[T]], *, timeout: Seconds = ..., return_exceptions: Literal[False] = ...
    ) -> dict[K, T]: ...
    @overload
    async def map[K: ChildKey, T](
        self, name: str, jobs: Mapping[K, NewJob[T]], *, timeout: Seconds = ..., return_exceptions: bool
    ) -> dict[K, T | StepFailed]: ...
    @overload
    async def map[T](
        self, name: str, jobs: Iterable[NewJob[T]], *, timeout: Seconds = ..., return_exceptions: Literal[False] = ...
    ) -> list[T]: ...
    @overload
    async def map[T](
        self, name: str, jobs: Iterable[NewJob[T]], *, timeout: Seconds = ..., return_exceptions: bool
    ) -> list[T | StepFailed]: ...
    async def map(
        self,
        name: str,
        jobs: Iterable[NewJob[Any]] | Mapping[Any, NewJob[Any]],
        *,
        timeout: Seconds = _TIMEOUT,
        return_exceptions: bool = False,
    ) -> Any:
        """See `Steps.map`."""
        return await self._drive(self._runner.map(name, jobs, timeout, return_exceptions=return_exceptions))


class _AsyncDriver:
    """Runs plans in an event loop. It is separate from `AsyncSteps`, whose attributes are slow to read."""

    def __init__(self, runner: StepRunner) -> None:
        self._runner = runner

    async def drive[T](self, plan: StepPlan[T]) -> T:
        self._runner.check_caller(is_blocking=False)
        reply: object = None
        with closing(plan):
            while True:
                try:
                    action, reply = plan.send(reply), None
                except StopIteration as end:
                    return cast("T", end.value)
                if isinstance(action, partial):
                    try:
                        result = action() if inspect.iscoroutinefunction(action) else await _call_in_thread(action)
                        reply = await result if inspect.isawaitable(result) else result, None
                    except (Exception, StepExit) as error:
                        reply = None, error
                elif isinstance(action, StepRequest):
                    reply = await self._send(action)
                elif isinstance(action, StepsLoaded):
                    await self._wait_for_redis(action)
                else:
                    await (action.wait() if isinstance(action, asyncio.Event) else asyncio.sleep(action or 0))

    async def _send(self, request: StepRequest) -> StepReply:
        loop, thread_id = asyncio.get_running_loop(), threading.get_ident()
        replies: list[StepReply] = []
        answered = asyncio.Event()

        def deliver(reply: StepReply) -> None:
            replies.append(reply)
            if threading.get_ident() == thread_id:
                answered.set()
            else:
                with suppress(RuntimeError):  # the task has closed its own event loop
                    loop.call_soon_threadsafe(answered.set)

        self._runner.send(request, deliver)
        await self._wait_for_redis(answered)
        return replies[0]

    async def _wait_for_redis(self, answered: asyncio.Event) -> None:
        """Delays a cancellation until the next `await`. If the step is stored, the task must get its outcome."""
        cancellation = None
        while not answered.is_set():
            try:
                await answered.wait()
            except asyncio.CancelledError as error:
                if cancellation and self._runner.is_cancelled:
                    raise
                cancellation = error
        if cancellation and self._runner.is_cancelled:
            raise cancellation  # only now, or the job could be given back before Redis has its finished step
        if cancellation and (branch := asyncio.current_task()):
            branch.get_loop().call_soon(_cancel_again, branch, branch.cancelling())


class _RecordedCall(partial[Any]):
    """A method of `AsyncSteps` that records its coroutine, so that a missing `await` is noticed."""

    def __getattr__(self, name: str) -> Any:
        """Has the attributes of the method, such as `__name__`."""
        return getattr(self.func, name)

    def __call__(self, steps: object, /, *args: Any, **kwargs: Any) -> Any:
        method: Any = self.func
        result = method(steps, *args, **kwargs)
        if isinstance(result, Coroutine) and (runner := getattr(steps, "_runner", None)):  # a fake has none
            runner.calls.append(StepCoroutine(method.__name__, args[0] if args else kwargs.get("name", ""), result))
        return result


def _cancel_again(branch: asyncio.Task[Any], requests: int) -> None:
    """Does nothing if the request was withdrawn, as `asyncio.timeout` does at the end of its block."""
    if branch.cancelling() >= requests and branch.cancel():
        branch.uncancel()


class _PendingApproval(Coroutine[Any, Any, Approval]):
    """A coroutine without a truth value. An ordinary one is true, so a forgotten `await` would approve."""

    def __init__(self, coroutine: Coroutine[Any, Any, Approval], refuse: Callable[[], NoReturn]) -> None:
        self._coroutine = coroutine
        self._refuse = refuse

    def __bool__(self) -> bool:
        self.close()
        self._refuse()

    def __getattr__(self, name: str) -> Any:
        """Lets `inspect` read the state of the coroutine."""
        return getattr(self._coroutine, name)

    def __await__(self) -> Generator[Any, None, Approval]:
        return self._coroutine.__await__()

    def send(self, value: Any) -> Any:
        return self._coroutine.send(value)

    def throw(self, *error: Any) -> Any:
        return self._coroutine.throw(*error)

    def close(self) -> None:
        self._coroutine.close()


async def _call_in_thread(function: Callable[[], Any]) -> Any:
    context = capture_context()

    def call() -> Any:
        restore_lost_values(context)
        try:
            return function()
        except StopIteration as error:  # a future cannot hold it, and would never end
            raise RuntimeError("the function raised StopIteration") from error

    return await asyncio.to_thread(call)
