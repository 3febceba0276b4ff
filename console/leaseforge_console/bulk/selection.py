"""The selection bar below a list, and the actions that it offers."""

from collections.abc import Collection
from dataclasses import dataclass

from leaseforge.features.bulk.model import ACTION_STATES, BulkAction, BulkRequest
from leaseforge.model.jobs import JobState
from leaseforge.model.query import JobQuery
from leaseforge_auth.access.identity import Identity
from leaseforge_control.actions.bulk_permissions import can_run

LABELS = {
    BulkAction.RETRY: "Retry",
    BulkAction.PROMOTE: "Run now",
    BulkAction.REQUEUE: "Requeue",
    BulkAction.RESTORE: "Restore",
    BulkAction.RESTART: "Restart",
    BulkAction.CANCEL: "Cancel",
    BulkAction.DELETE: "Delete",
    BulkAction.ERASE: "Erase",
    BulkAction.MOVE: "Move",
    BulkAction.REPRIORITISE: "Change priority",
    BulkAction.RESCHEDULE: "Reschedule",
}


@dataclass(frozen=True, slots=True)
class SelectionBar:
    """The bar of the list of `query`. `total` is the number of matching jobs, if known.

    `states` are those of the matching jobs, if known. The bar hides the actions that fit none of them.
    """

    query: JobQuery
    total: int | None
    can_select_all: bool
    states: Collection[JobState] | None = None

    def states_for(self, action: BulkAction) -> tuple[JobState, ...]:
        """The states of the rows for which the bar offers an action. A failed job is retried, not requeued."""
        states = ACTION_STATES[action]
        return tuple(state for state in states if action is not BulkAction.REQUEUE or state is not JobState.DEAD)

    def is_offered(self, action: BulkAction) -> bool:
        """Whether the action fits a job of the list. selection.js narrows this down to the selected rows."""
        return self.states is None or any(state in self.states for state in self.states_for(action))

    def actions_for(self, identity: Identity) -> list[tuple[BulkAction, str]]:
        """Returns the actions that fit the list and that the user may run, with their labels."""
        requests = {action: BulkRequest(action, self.query, identity.username) for action in LABELS}
        if requests[BulkAction.REQUEUE].states == requests[BulkAction.RETRY].states:
            del requests[BulkAction.REQUEUE]
        return [
            (action, LABELS[action])
            for action, request in requests.items()
            if set(request.states) & set(self.query.states) and can_run(identity, request)
        ]


def selection_bar(query: JobQuery, total: int | None, states: Collection[JobState] | None = None) -> SelectionBar:
    """Builds the bar of a job list. Selecting all matches needs a filter."""
    return SelectionBar(query, total, can_select_all=bool(query.terms), states=states)
