"""Layout 1 has no search index and no counts by job type."""

from leaseforge.features.migrations.conversion import Conversion, ConversionContext, MigrationFailed
from leaseforge.features.search.reindex import reindex_call
from leaseforge.model.states import JobState
from leaseforge.store.call import Plan

PAGE_SIZE = 200
"""Smaller than for a repair, because every index entry is new."""


def build_index(context: ConversionContext) -> Plan[None]:
    """Writes both from the records. Raises MigrationFailed if a producer adds jobs during a count."""
    for queue in context.queues:
        for state in JobState:
            progress = b""
            while True:
                progress, jobs, is_counted, _ = yield from reindex_call(queue, state, progress, limit=PAGE_SIZE)
                context.advance(jobs)
                if not progress:
                    break
            if not is_counted:
                raise MigrationFailed(
                    f"the queue {queue} changed during the count: stop the applications that enqueue jobs"
                )


CONVERSION = Conversion("Build the search index", "job", 1, build_index)
