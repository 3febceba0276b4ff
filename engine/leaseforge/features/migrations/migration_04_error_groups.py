"""Layout 1 groups only dead jobs, and describes a group by a title of three lines."""

from leaseforge.features.migrations.conversion import Conversion, ConversionContext, script_call
from leaseforge.store.call import Plan


def convert_error_groups(context: ConversionContext) -> Plan[None]:
    """Each group keeps its key and its jobs. New failures get other keys, so they form new groups."""
    for queue in context.queues:
        while groups := (yield from script_call("convert_error_groups", queue)):
            context.advance(groups)


CONVERSION = Conversion("Convert groups of dead jobs to error groups", "group", 1, convert_error_groups)
