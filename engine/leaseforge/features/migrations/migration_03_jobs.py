"""Layout 1 has no flag `holds` in records with a unique key, and stores a fixed delay as a kind of backoff."""

from leaseforge.features.migrations.conversion import Conversion, ConversionContext, script_call
from leaseforge.model.states import JobState
from leaseforge.store.call import Plan


def convert_jobs(context: ConversionContext) -> Plan[None]:
    """Converts the records of all jobs, and the follow-ups that wait in an outbox."""
    for queue in context.queues:
        for place in (*map(str, JobState), "outbox"):
            cursor = b"0"
            while True:
                cursor, jobs = yield from script_call("convert_jobs", queue, place, cursor)
                context.advance(jobs)
                if cursor == b"0":
                    break


CONVERSION = Conversion("Convert unique keys and fixed retry delays", "job", 1, convert_jobs)
