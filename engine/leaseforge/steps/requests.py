"""The requests of steps to Redis, and their reply. An isolated task sends them to its worker as data."""

from collections.abc import Callable

import msgspec

from leaseforge.model.job_request import NewJob
from leaseforge.model.states import ResultCode
from leaseforge.model.steps import Child, StepError, StoredSteps, Wait


class LoadSteps(msgspec.Struct, frozen=True, tag=True):
    """Reads all steps of the job."""


class SaveStep(msgspec.Struct, frozen=True, tag=True):
    """Stores a result or an error. `is_joint`: the step failed together with the one stored before it."""

    name: str
    result: bytes = b""
    error: StepError | None = None
    duration_ms: int = 0
    is_joint: bool = False
    changed_types: str = ""
    digest: str = ""


class RetryChildren(msgspec.Struct, frozen=True, tag=True):
    """Runs the dead and cancelled ones of `children` again, and reads the state of the `replaced` ones."""

    children: tuple[Child, ...]
    replaced: tuple[Child, ...] = ()
    has_pages: bool = False


class CheckRoom(msgspec.Struct, frozen=True, tag=True):
    """Asks whether Redis has room for a large map, before the attempt spends time on its children."""

    children: int


class StageChildren(msgspec.Struct, frozen=True, tag=True):
    """Stores the children of a large wait in pages, before the job suspends."""

    wait: Wait
    jobs: tuple[NewJob, ...]


class ReviewSignal(msgspec.Struct, frozen=True, tag=True):
    """Notes why the value of a wait does not fit its type. Without a `rejection`, the task has accepted it."""

    name: str
    value: bytes
    rejection: str = ""


StepRequest = LoadSteps | SaveStep | RetryChildren | CheckRoom | StageChildren | ReviewSignal


class StepReply(msgspec.Struct, frozen=True):
    """`fault` says why the call itself failed. `missing_children` are the ids of the children that no longer exist.

    `code` is ok, refused (the job has no room), full (Redis has none), fenced (the attempt must stop) or conflict (the
    task must start again). A `fault` fails the attempt, except with conflict.
    """

    code: ResultCode = ResultCode.OK
    steps: StoredSteps | None = None
    fault: str = ""
    missing_children: frozenset[str] = frozenset()
    pages: int = 0
    finished_steps: dict[str, int] = {}
    """By the id of each replaced child that has any."""
    live_children: frozenset[str] = frozenset()
    """The ids of the replaced children that have completed or have not ended."""


Deliver = Callable[[StepReply], None]
