"""The selection bar has one Retry."""

import pytest

from leaseforge.features.bulk.model import BulkAction
from leaseforge.model.query import JobQuery
from leaseforge.model.states import JobState
from leaseforge_console.bulk.selection import LABELS, selection_bar


@pytest.mark.parametrize(
    ("states", "action"),
    [
        ([JobState.COMPLETED, JobState.CANCELLED], BulkAction.REQUEUE),
        ([JobState.COMPLETED, JobState.DEAD], BulkAction.RETRY),
        (None, BulkAction.RETRY),
    ],
)
def test_retry_repeats_completed_jobs_only_if_no_failed_ones_are_listed(states, action):
    bar = selection_bar(JobQuery(), None, states)

    assert [each for each, label in LABELS.items() if label == "Retry" and bar.is_offered(each)] == [action]
