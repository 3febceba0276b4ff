"""Finds the mistakes of an attempt that let its job move on although work is missing."""

from collections import deque
from collections.abc import Callable, Hashable
from contextlib import suppress
from typing import Any, NamedTuple, cast

from leaseforge.common.warn import is_first
from leaseforge.guards.retry_paths import RetryPath, is_discarded
from leaseforge.model.mistakes import Mistake
from leaseforge.model.retry_policy import Retry
from leaseforge.tasks.context import RunState
from leaseforge.tasks.current import Caller, find_caller, run_state, running_attempt, running_step

BAD_CONTINUE = "bad_continue"
"""Reason of a dead job whose task raised a `Continue`, or did not return it."""
BAD_RETRY = "bad_retry"
"""Reason of a dead job whose task swallowed a `Retry`, or did not raise it."""
RAISED_CONTINUE = (
    "Continue was raised, so the job stays at this part. Write `return Continue(...)`, return it from each caller, "
    "and retry the job"
)
_DROPPED_CONTINUE = (
    "the task created a Continue and did not return it, so the job stays at this part. "
    "Write `return Continue(...)`, return it from each caller, and retry the job"
)
_UNRAISED_RETRY = "Retry has no effect unless it is raised: write `raise Retry(...)`"
_SWALLOWED_RETRY = (
    "Retry was caught or stayed in a future, so its work is not done. Put `except Retry: raise` before "
    "`except Exception`, raise the errors of futures and of gather, and retry the job. To go on without that work, "
    "handle it in `except Retry` inside each coroutine or thread, or in `except* Retry` around a TaskGroup"
)
_MAX_REQUESTS = 8
"""The last ones and the oldest lost `Retry` are checked. Each keeps the variables of its traceback in memory."""
_MAX_PENDING = 1000
"""Older ones are checked too if they wait in a future, because the task can still handle or lose each of them."""


class Misuse(NamedTuple):
    """A `Retry` or `Continue` that had no effect. `reason` is that of the dead job, and `message` names the fix."""

    reason: str
    message: str
    request: Any


class _Request(NamedTuple):
    """A `Retry` or `Continue`, and the step in which it arose. `is_discarded`: it was a statement by itself."""

    value: Any
    step: object
    is_discarded: bool = False
    path: RetryPath | None = None


class AttemptChecks:
    """The checks of one attempt. Any thread may use them. `report` gets each warning once."""

    def __init__(self, report: Callable[[Mistake], None]) -> None:
        self.notes: dict[str, Any] = {}
        """State that the `StepWatcher` of each framework keeps from one step to the next."""
        self._report = report
        self._reported: set[Hashable] = set()
        self._requests: deque[_Request] = deque()
        self._pending: deque[_Request] = deque()
        self._handled_waits: set[object] = set()

    def warn(self, mistake: Mistake) -> None:
        """Writes a warning to the job's log and to the worker's."""
        if is_first(mistake.advice, self._reported):
            self._report(mistake)

    def note_request(self, request: object) -> None:
        """Call it from the constructor of `Retry` or `Continue`. Raises TypeError for a `Retry` without `raise`."""
        if (caller := find_caller()) is None:
            return
        if not isinstance(request, Retry):
            self.add_request(_Request(request, caller.step))
        elif is_discarded(request):
            self.add_request(_Request(request, caller.step, is_discarded=True))
            raise TypeError(_UNRAISED_RETRY)
        else:
            self._follow(request, caller)

    def _follow(self, retry: Retry, caller: Caller) -> None:
        """Other jobs may wait for the same call. Each of them gets its `Retry`, and can lose it."""
        path, steps = RetryPath(retry, caller.task), {}
        for variables in (task.get_context() for task in list(path.tasks)):
            if (attempt := variables.get(running_attempt)) and not attempt[0].is_eager:
                steps[checks_of(run_state(attempt[0]))] = variables.get(running_step)
        for checks, step in (steps | {self: caller.step}).items():
            checks.add_request(_Request(retry, step, path=path))

    def add_request(self, request: _Request) -> None:
        """Keeps a request for `find_misuse`. It may come from another attempt."""
        self._requests.append(request)
        with suppress(IndexError):  # another thread has ended the attempt
            if len(self._requests) > _MAX_REQUESTS:
                self._remove_old_request()

    def _remove_old_request(self) -> None:
        old = self._requests.popleft()
        if old.path and not old.path.is_pending() and old.path.is_lost():
            self._requests.insert(1, old)
            old = self._requests.popleft()
        if old.path and old.path.is_pending():
            self._pending.append(old)
            if len(self._pending) <= _MAX_PENDING:
                return
            first = self._pending[0].path
            old = self._pending.pop() if first and first.is_pending() else self._pending.popleft()
        if old.path:
            self._note_if_handled(old.path)

    def _note_if_handled(self, path: RetryPath) -> None:
        """`gather` and `map` raise only their first error. If the task handles it, it gives up on their other calls."""
        if (waits := path.list_waits(only_reached=True) - self._handled_waits) and not path.is_lost():
            self._handled_waits |= waits

    def find_misuse(self, *, has_failed: bool, is_done: bool, step: object = None) -> Misuse | None:
        """Checks the attempt, or the function of one `step`, when it has ended.

        `is_done` means that it has returned an ordinary result, and not a wait or a `Continue`.
        """
        requests = [each for each in (*list(self._pending), *list(self._requests)) if step in (None, each.step)]
        for each in requests:
            if each.path and not has_failed:
                self._note_if_handled(each.path)
        for request, _, was_discarded, path in requests:
            if was_discarded:
                return Misuse(BAD_RETRY, _UNRAISED_RETRY, request)
            if path is not None:
                if not has_failed and self._handled_waits.isdisjoint(path.list_waits()) and path.is_lost():
                    return Misuse(BAD_RETRY, _SWALLOWED_RETRY, request)
            elif request.__traceback__ is not None:
                return Misuse(BAD_CONTINUE, RAISED_CONTINUE, request)
            elif is_done:
                return Misuse(BAD_CONTINUE, _DROPPED_CONTINUE, request)
        return None

    def clear(self) -> None:
        """Frees the variables of the task."""
        self._requests.clear()
        self._pending.clear()


def checks_of(run: RunState) -> AttemptChecks:
    """Returns the checks of an attempt. The layer of tasks knows only their interface."""
    return cast("AttemptChecks", run.open_checks())
