"""Layout 1 counts run times in classes that double, and has no buckets of a day."""

from leaseforge.features.migrations.conversion import Conversion, ConversionContext, script_call
from leaseforge.model.keys import SYSTEM
from leaseforge.store.call import Plan

_KEPT_BUCKETS = {10: 720, 300: 312, 3600: 192}
"""By their length in seconds."""


def convert_statistics(context: ConversionContext) -> Plan[None]:
    """Converts the buckets of each queue, and those of all queues together."""
    for queue in (*context.queues, SYSTEM):
        for bucket_s, kept in _KEPT_BUCKETS.items():
            has_more = True
            while has_more:
                # The lifetime of a bucket starts at a write, which can be later than its end.
                has_more, buckets = yield from script_call("convert_statistics", queue, bucket_s, 2 * kept)
                context.advance(buckets)


CONVERSION = Conversion("Convert statistics", "bucket", 1, convert_statistics)
