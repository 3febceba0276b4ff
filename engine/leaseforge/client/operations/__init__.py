"""The methods that `Client` and `AsyncClient` share, one file for each subject."""

from leaseforge.client.acknowledged import AcknowledgedJobs
from leaseforge.client.operations.batches import BatchOperations
from leaseforge.client.operations.bulk import BulkOperations
from leaseforge.client.operations.jobs import JobOperations
from leaseforge.client.operations.queues import QueueOperations
from leaseforge.client.operations.schedules import ScheduleOperations


class Operations(BatchOperations, JobOperations, BulkOperations, ScheduleOperations, QueueOperations):
    """Base class of both clients. A method that returns `Plan[T]` here returns `T` there."""

    def __init__(self) -> None:
        self._acknowledged = AcknowledgedJobs()
