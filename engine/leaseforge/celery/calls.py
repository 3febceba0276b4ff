"""Turns the calls of a Celery task into jobs."""

from collections.abc import Mapping, Sequence
from contextlib import suppress
from typing import TYPE_CHECKING, Any

import leaseforge
from leaseforge.celery import states
from leaseforge.celery.exceptions import EncodeError
from leaseforge.celery.execution import EagerCall, eager_call, run_job
from leaseforge.celery.options import STORED_OPTIONS, job_options, task_options
from leaseforge.celery.result import AsyncResult, EagerResult, eager_client, is_eager
from leaseforge.celery.serialization import META, PLAIN_TYPES, Parameters, add_meta
from leaseforge.celery.settings import find_route, read_routers

if TYPE_CHECKING:
    from leaseforge.celery.task import Task

_OwnTask = leaseforge.FunctionTask[..., Any]


class Caller:
    """Enqueues the jobs of one task. `own_task` is the task of Leaseforge that runs them. Raises TaskError."""

    def __init__(self, task: "Task", parameters: Parameters) -> None:
        self._task = task
        self._parameters = parameters
        self._conf = task.app.conf
        routers = read_routers(self._conf.task_routes)
        self._routers = routers if any(map(callable, routers)) else []
        """Only functions must be asked at each call."""
        # Only such a task can tell how an argument was passed.
        self._keeps_positions = parameters.is_open or getattr(task, "_sees_request", True)

        def run(**_arguments: Any) -> Any:
            return run_job(task, parameters)

        vars(run)["__signature__"] = parameters.signature
        # A child process imports the task by these names.
        run.__module__, run.__qualname__ = task.__module__, f"{type(task).__name__}.leaseforge_task"
        run.__doc__ = task.__doc__
        route = {} if self._routers else find_route(routers, task.name)
        self.own_task: _OwnTask = leaseforge.task(**task_options(task, route))(run)

    def enqueue(self, args: Sequence[Any], kwargs: Mapping[str, Any], options: dict[str, Any]) -> AsyncResult:
        """See `Task.apply_async`."""
        if is_eager(self._conf):
            return self._run_here(self.create_job(args, kwargs, options), self._conf.task_eager_propagates, {})
        task, payload = self._translate(args, kwargs, options)
        try:
            job = task.enqueue(**payload)
        except leaseforge.BadInput as error:
            raise _as_type_error(error) from None
        is_ignored = options.get("ignore_result", self._task.ignore_result)
        return AsyncResult(job.id, app=self._task.app, job=job, ignored=is_ignored)

    def create_job(self, args: Sequence[Any], kwargs: Mapping[str, Any], options: dict[str, Any]) -> leaseforge.NewJob:
        """Returns the job of a call without storing it."""
        task, payload = self._translate(args, kwargs, options)
        try:
            return task.job(**payload)
        except leaseforge.BadInput as error:
            raise _as_type_error(error) from None

    def create_retry(
        self, args: Sequence[Any] | None, kwargs: Mapping[str, Any] | None, options: dict[str, Any]
    ) -> leaseforge.NewJob:
        """Returns the job that continues the running call with other arguments or options."""
        request = self._task.request
        new_args, new_kwargs = request.args if args is None else args, request.kwargs if kwargs is None else kwargs
        route = request.delivery_info or {}
        kept = {"queue": route.get("routing_key"), "priority": route.get("priority"), "headers": request.headers}
        meta = {"id": request.get("first_job_id"), "retries": request.retries + 1}
        return self.create_job(new_args, new_kwargs, {**kept, **options, META: meta})

    def apply(self, args: Sequence[Any], kwargs: Mapping[str, Any], options: dict[str, Any]) -> EagerResult:
        """See `Task.apply`. The task gets the objects themselves, so the job needs only placeholders."""
        throw, task_id = options.pop("throw", None), options.pop("task_id", None)
        request = {"args": args, "kwargs": kwargs, "retries": options.pop("retries", None) or 0}
        job = self.create_job([*map(_or_none, args)], {name: _or_none(each) for name, each in kwargs.items()}, options)
        request["id"] = task_id or job.id
        return self._run_here(job, self._conf.task_eager_propagates if throw is None else throw, request)

    def _run_here(self, job: leaseforge.NewJob, propagates: bool, request: dict[str, Any]) -> EagerResult:
        call = EagerCall(job.id, propagates, request)
        token = eager_call.set(call)
        try:
            ref = eager_client().enqueue(job)
        finally:
            eager_call.reset(token)
        if propagates and call.outcome and call.outcome[0] == states.FAILURE:
            raise call.outcome[1]
        return EagerResult(request.get("id", job.id), app=self._task.app, job=ref, outcome=call.outcome)

    def _translate(
        self, args: Sequence[Any], kwargs: Mapping[str, Any], options: dict[str, Any]
    ) -> tuple[_OwnTask, dict[str, Any]]:
        """Returns the task with the options of the call, and the payload."""
        task = self._task
        if not isinstance(args, (tuple, list)) or not isinstance(kwargs, (dict, Mapping)):
            raise TypeError("args must be a list or a tuple, and kwargs a dictionary")
        try:
            payload = self._parameters.name_arguments(args, kwargs)
        except TypeError as error:
            raise TypeError(f"{task.name}() {error}") from None
        meta: dict[str, Any] = {}
        if self._keeps_positions and len(args) != self._parameters.required:
            meta["args"] = len(args)
        own_task = self.own_task
        if options or self._routers or task.expires:
            options = {"expires": task.expires, **{name: each for name, each in options.items() if each is not None}}
            meta |= {name: options.pop(name) for name in STORED_OPTIONS if name in options} | options.pop(META, {})
            route = find_route(self._routers, task.name, args, kwargs, options, task=task)
            route = {name: value for name, value in route.items() if getattr(task, name, None) is None}
            own_task = own_task.using(**job_options(self._conf, route | options))
        if not PLAIN_TYPES.issuperset(map(type, payload.values())):
            return own_task, add_meta(payload, **meta)
        if meta:
            payload[META] = meta
        return own_task, payload


def _or_none(value: object) -> object:
    with suppress(EncodeError):
        add_meta({"value": value})
        return value
    return None


def _as_type_error(error: leaseforge.BadInput) -> Exception:
    return TypeError(str(error)) if error.problems[0].field == "arguments" else error
