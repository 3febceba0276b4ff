"""Says what else a bulk operation touches: the lines, batches and parents of its jobs."""

from leaseforge.features.bulk.model import BulkAction, BulkOperation
from leaseforge_console.filters import plural

_REMOVED = "Other jobs of their keys run without them."
_RETURNED = "They return in order. Newer jobs of their keys can run first, unless you pause the key."
_NO_PASSING = "They still wait for the earlier jobs of their keys."
_MOVED_DEAD = "They can run out of order. Later jobs of their keys may have run already."
_ON_LINES = {
    BulkAction.CANCEL: _REMOVED,
    BulkAction.DELETE: _REMOVED,
    BulkAction.RETRY: _RETURNED,
    BulkAction.REQUEUE: _RETURNED,
    BulkAction.RESTORE: _RETURNED,
    BulkAction.PROMOTE: _NO_PASSING,
    BulkAction.REPRIORITISE: _NO_PASSING,
    BulkAction.RESCHEDULE: "Later jobs of their keys wait behind them.",
    BulkAction.MOVE: "A running job stays behind, and moved jobs can pass it. Pause the queue first to prevent that.",
}
_WAIT_ENDS = "A batch goes on without them, and the step of a parent fails."
_ON_WAITS = {
    BulkAction.CANCEL: _WAIT_ENDS,
    BulkAction.DELETE: f"{_WAIT_ENDS} Undo does not reverse that.",
}


def describe_effects(operation: BulkOperation) -> list[tuple[str, str]]:
    """Returns the title and the text of each warning that applies to the counted jobs."""
    action, counts, effects = operation.order.action, operation.counts, []
    if counts.ordered and action in _ON_LINES:
        text = _MOVED_DEAD if operation.order.is_move_of_dead_jobs else _ON_LINES[action]
        effects.append((f"{plural(counts.ordered, 'job is', 'jobs are')} ordered.", text))
    if counts.awaited and action in _ON_WAITS:
        title = f"{plural(counts.awaited, 'job belongs', 'jobs belong')} to a batch or a workflow."
        effects.append((title, _ON_WAITS[action]))
    return effects
