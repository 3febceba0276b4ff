"""`task.request`, and the details of an exception that hooks get."""

import socket
import traceback
from typing import Any

from leaseforge import Context


class Request:
    """The call that a task is running. The headers of the call are attributes too."""

    id: str | None = None
    task: str | None = None
    args: Any = None
    kwargs: Any = None
    retries = 0
    called_directly = True
    is_eager = False
    ignore_result = False
    headers: dict[str, Any] | None = None
    delivery_info: dict[str, Any] | None = None
    hostname: str | None = None
    eta: str | None = None
    replaced_task_nesting = 0
    children: tuple[Any, ...] = ()
    # These describe Celery's messages.
    properties = origin = reply_to = utc = shadow = stamps = stamped_headers = group_index = logfile = loglevel = None
    correlation_id = expires = parent_id = root_id = group = chord = chain = callbacks = errbacks = timelimit = None

    def __init__(self, /, **fields: Any) -> None:
        vars(self).update(fields)

    def get(self, name: str, default: Any = None) -> Any:
        """Returns an attribute."""
        return getattr(self, name, default)

    def update(self, /, *args: Any, **fields: Any) -> None:
        """Sets attributes, like `dict.update`."""
        vars(self).update(*args, **fields)


def describe_job(ctx: Context) -> dict[str, Any]:
    """Returns the fields of a request for the running job."""
    job = ctx.job
    return {
        "id": job.id,
        "correlation_id": job.id,
        "task": job.type,
        "retries": job.failures,
        "called_directly": False,
        "is_eager": ctx.is_eager,
        "hostname": socket.gethostname(),
        "eta": job.scheduled_at and job.scheduled_at.isoformat(),
        "delivery_info": {"exchange": "", "routing_key": job.queue, "priority": abs(job.priority)},
    }


class ExceptionInfo:
    """The argument `einfo` of hooks."""

    def __init__(self, exception: BaseException) -> None:
        self.exception = exception
        self.type, self.tb = type(exception), exception.__traceback__
        self.exc_info = (self.type, exception, self.tb)
        self.traceback = "".join(traceback.format_exception(exception))

    def __str__(self) -> str:
        return self.traceback
