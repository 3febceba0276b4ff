"""Marks an error group as known."""

from leaseforge.core.queries.error_groups import check_group
from leaseforge.model.errors import ErrorGroupNotFound
from leaseforge.model.names import check_queue_name
from leaseforge.model.states import ResultCode
from leaseforge.store.call import Plan, read_result_code, script_call


def mark_error_known(queue: str, group: str, *, known: bool = True) -> Plan[None]:
    """Sets or removes the mark. Raises ErrorGroupNotFound."""
    check_group(group)
    args = (("group", group.encode("utf-8", "replace")), ("known", int(known)))
    if (
        yield from script_call("mark_error_known", check_queue_name(queue), args, read_result_code)
    ) is ResultCode.NOT_FOUND:
        raise ErrorGroupNotFound(group)
