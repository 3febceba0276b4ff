"""Says what else a bulk operation touches: the lines, batches and families of its jobs, and their times."""

from collections.abc import Iterator

from leaseforge.common.text import plural
from leaseforge.features.bulk.model import REPLAY_ACTIONS, BulkAction, BulkCounts, BulkOperation
from leaseforge.model.query import ANY_CHILD

Effect = tuple[str, str]
"""The title and the text of a warning."""

PAUSE_STAYS = "The pause does not apply in the new queue. To keep it, first pause the key there."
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
_WAIT_ENDS = "A batch goes on without them. If a workflow waits for them, that step fails."
_ON_WAITS = {
    BulkAction.CANCEL: _WAIT_ENDS,
    BulkAction.DELETE: f"{_WAIT_ENDS} Undo does not reverse that.",
}
ON_HOOKS = {
    BulkAction.CANCEL: "Cancelling a job enqueues its hook. Deleting it does not.",
    BulkAction.DELETE: "Deleting a job does not enqueue its hook. To tell the application, cancel it instead.",
}


def describe_effects(operation: BulkOperation) -> list[Effect]:
    """Returns the warnings that apply to the counted jobs."""
    action, counts, effects = operation.order.action, operation.counts, []
    if counts.in_history:
        title = f"{plural(counts.in_history, 'job is', 'jobs are')} only in the job history."
        effects.append((title, "Such jobs are erased for good. This cannot be undone."))
    if counts.kept:
        title = plural(counts.kept, "job is kept only for its result.", "jobs are kept only for their results.")
        effects.append((title, "Lists no longer show such jobs, but programs can still read them by id."))
    if counts.ordered and action in _ON_LINES:
        text = _MOVED_DEAD if operation.order.is_move_of_dead_jobs else _ON_LINES[action]
        effects.append((f"{plural(counts.ordered, 'job is', 'jobs are')} ordered.", text))
    if counts.awaited and action in _ON_WAITS:
        title = f"{plural(counts.awaited, 'job belongs', 'jobs belong')} to a batch or a workflow."
        effects.append((title, _ON_WAITS[action]))
    if counts.with_hook and action in ON_HOOKS:
        effects.append((f"{plural(counts.with_hook, 'job has', 'jobs have')} a failure hook.", ON_HOOKS[action]))
    if operation.order.is_replay:
        effects += _describe_children(counts)
    if action in REPLAY_ACTIONS:
        effects += _describe_waiting_jobs(counts)
    if counts.earlier:
        title = f"{plural(counts.earlier, 'job')} would run earlier than planned."
        effects.append((title, "This cannot be undone. To stop jobs until a time, pause their key or queue instead."))
    if counts.paused:
        title = f"{plural(counts.paused, 'job has', 'jobs have')} a paused key."
        effects.append((title, PAUSE_STAYS))
    return effects


def _describe_children(counts: BulkCounts) -> Iterator[Effect]:
    if counts.children:
        yield (
            f"{plural(counts.children, 'job is a child', 'jobs are children')} of a workflow.",
            "Parents may have gone on without their children. If a parent is dead, retry the parent instead. "
            f"To leave children out, add -family:{ANY_CHILD} to the query.",
        )


def _describe_waiting_jobs(counts: BulkCounts) -> Iterator[Effect]:
    if counts.parents:
        yield (
            f"{plural(counts.parents, 'job has', 'jobs have')} child jobs.",
            "Children that did not complete run again, also cancelled and deleted ones.",
        )
    if counts.final_jobs:
        yield (
            f"{plural(counts.final_jobs, 'job ends', 'jobs end')} a batch.",
            "Such jobs are retried last, but do not wait for their members again. "
            "Leave them out with -type:NAME, and retry them when the members have ended.",
        )
