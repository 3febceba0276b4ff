"""Settings of a worker process, read from the environment."""

import re
from collections.abc import Container, Mapping
from dataclasses import dataclass, replace
from datetime import timedelta

from leaseforge.common.config import boolean, declared_settings, redis_url_setting, seconds, setting, whole_number
from leaseforge.model.errors import BadInput, FieldProblem, SettingsError
from leaseforge.model.limits import CHUNK, MAX_BACKOFF_MS, MAX_LEASE_MS, MAX_MEMORY_MB, MIN_LEASE_MS
from leaseforge.model.retry_policy import RetryPolicy
from leaseforge.observability.health_server import PreferredAddress, metrics_address_setting
from leaseforge.observability.settings import ProcessSettings
from leaseforge.tasks.registry import Registry
from leaseforge_worker.queue_guards import QueueGuard, parse_guards
from leaseforge_worker.queue_order import QueueSelection, parse_queues


def process_address(address: tuple[str, int] | None, number: int) -> tuple[str, int] | None:
    """The address for probes and metrics of process `number` (1 to N): that many ports above the parent's."""
    if address is None or address[1] == 0:
        return address
    host, port = address
    return PreferredAddress(host, port + number) if isinstance(address, PreferredAddress) else (host, port + number)


def _release(text: str) -> str:
    if not re.fullmatch(r"[!-~]{0,64}", text):
        raise ValueError("must be at most 64 ASCII characters without spaces, such as 1.4.2 or a commit hash")
    return text


@dataclass(frozen=True, slots=True)
class WorkerSettings(ProcessSettings):
    """Settings of one worker process. Times are in seconds."""

    redis_url: str = redis_url_setting()
    queues: QueueSelection = setting(  # noqa: RUF009 -- a field() like the others; QueueSelection is frozen
        "LEASEFORGE_WORKER_QUEUES",
        default=QueueSelection(),
        parse=parse_queues,
        help="queues to serve: a,b in strict order, a=3,b=1 by weight, * for all (default: those of the tasks)",
    )
    guarded_queues: tuple[QueueGuard, ...] = setting(
        "LEASEFORGE_WORKER_GUARDED_QUEUES",
        default=(),
        parse=parse_guards,
        help="queues in which only their own tasks run: a,b.* or *; a=TASK also allows that task",
    )
    concurrency: int = setting(
        "LEASEFORGE_WORKER_CONCURRENCY", default=16, parse=whole_number(1, 1000), help="jobs one worker runs at once"
    )
    processes: int = setting(
        "LEASEFORGE_WORKER_PROCESSES",
        default=1,
        parse=whole_number(1, 64),
        help="worker processes under one parent, each with its own slots",
    )
    batch_size: int = setting(
        "LEASEFORGE_BATCH_SIZE",
        default=CHUNK,
        parse=whole_number(1, CHUNK),
        help="most jobs claimed with one call; the worker adapts the actual number to the load",
    )
    lease_s: float = setting(
        "LEASEFORGE_LEASE_SECONDS",
        default=10.0,
        parse=seconds(MIN_LEASE_MS / 1000, MAX_LEASE_MS / 1000),
        help="time until other workers may take the jobs of a dead worker; leases are renewed after a third of it",
    )
    drain_s: float = setting(
        "LEASEFORGE_DRAIN_SECONDS",
        default=30.0,
        parse=seconds(0, 3600),
        help="time for running jobs to finish when the worker stops; the others go back to their queues",
    )
    stop_timeout_s: float = setting(
        "LEASEFORGE_STOP_TIMEOUT_SECONDS",
        default=30.0,
        parse=seconds(0, 3600),
        help="time for a timed-out or cancelled task to end; then its job is settled although the code still runs",
    )
    max_jobs: int = setting(
        "LEASEFORGE_WORKER_MAX_JOBS",
        default=0,
        parse=whole_number(0, 1_000_000_000),
        help="replace a worker process after this many jobs; 0: never",
    )
    max_memory_mb: int = setting(
        "LEASEFORGE_WORKER_MAX_MEMORY_MB",
        default=0,
        parse=whole_number(0, MAX_MEMORY_MB),
        help="replace a worker process that uses more than this many MiB after a job; 0: never",
    )
    retry_delay_s: float = setting(
        "LEASEFORGE_RETRY_DELAY",
        default=5.0,
        parse=seconds(0.001, MAX_BACKOFF_MS / 1000),
        help="delay before the first retry, doubled for each further one; tasks and jobs can override it",
    )
    max_retry_delay_s: float = setting(
        "LEASEFORGE_MAX_RETRY_DELAY",
        default=600.0,
        parse=seconds(0.001, MAX_BACKOFF_MS / 1000),
        help="longest delay before a retry; tasks and jobs can override it",
    )
    release: str = setting(
        "LEASEFORGE_RELEASE", default="", parse=_release, help="version of your code, shown with workers and errors"
    )
    log_tracebacks: bool = setting(
        "LEASEFORGE_LOG_TRACEBACKS", default=False, parse=boolean, help="log the traceback of each failed attempt"
    )
    uvloop: bool = setting("LEASEFORGE_WORKER_UVLOOP", default=True, parse=boolean, help="use uvloop if installed")
    metrics_address: tuple[str, int] | None = metrics_address_setting(8081)

    @property
    def lease_ms(self) -> int:
        """The lease in milliseconds."""
        return round(self.lease_s * 1000)

    @property
    def is_recycled(self) -> bool:
        """True if a limit replaces the worker's process. That needs a parent process."""
        return bool(self.max_jobs or self.max_memory_mb)

    @property
    def policy(self) -> RetryPolicy:
        """The retry policy of jobs whose producer and task set none."""
        return RetryPolicy(
            backoff_base_ms=max(1, round(self.retry_delay_s * 1000)),
            backoff_cap_ms=max(1, round(self.max_retry_delay_s * 1000)),
        )


def with_declared_defaults(settings: WorkerSettings, tasks: Registry, *, given: Container[str]) -> WorkerSettings:
    """Returns the settings with the defaults of the tasks' sources, except for the `given` fields. Raises TaskError."""
    for source in tasks.sources:
        source.check_defaults(list(tasks), has_concurrency="concurrency" in given)
    if tasks.declared_concurrency and "concurrency" not in given:
        settings = replace(settings, concurrency=tasks.declared_concurrency)
    if tasks.declared_drain_s and "drain_s" not in given:
        settings = replace(settings, drain_s=tasks.declared_drain_s)
    return settings


def program_settings(**given: object) -> WorkerSettings:
    """Creates settings from keyword arguments. None means the default.

    Values are checked like those of the environment. Raises SettingsError that names every wrong field.
    """
    known = declared_settings(WorkerSettings)
    values: dict[str, object] = {}
    problems: list[FieldProblem] = []
    for name, value in given.items():
        if value is None:
            continue
        argument = name.removesuffix("_s")  # as `Worker` names it
        try:
            values[name] = known[name].parse(_text(value))
        except BadInput as error:
            problems += [FieldProblem(argument, problem.message) for problem in error.problems]
        except ValueError as error:
            problems.append(FieldProblem(argument, str(error)))
    if problems:
        raise SettingsError(problems)
    return WorkerSettings(**values)  # type: ignore[arg-type]  # the parser of each field has checked its value


def _text(value: object) -> str:
    """Formats a value as it would be written in the environment."""
    if isinstance(value, Mapping):
        return ",".join(f"{name}={weight}" for name, weight in value.items())
    if isinstance(value, list | tuple):
        return ",".join(map(str, value))
    return str(value.total_seconds() if isinstance(value, timedelta) else value)
