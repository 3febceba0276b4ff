"""Layout 1 selects the jobs of a bulk operation by a filter, and calls leaders `office`."""

from datetime import datetime
from typing import Any

import msgspec

from leaseforge.features.bulk.calls import drop_progress_call
from leaseforge.features.migrations.conversion import Conversion, ConversionContext, command_call, read_hash
from leaseforge.features.migrations.stored_filters import query_from_filter
from leaseforge.model.errors import BadInput
from leaseforge.model.keys import system_key
from leaseforge.store.call import Pipeline, Plan

_TIMES = ("created_since", "created_until", "finished_since", "finished_until")


def convert_operations(context: ConversionContext) -> Plan[None]:
    """Gives each operation a query. An operation that was still collecting its jobs starts to collect again."""
    yield from _convert_leaders()
    for member in (yield from command_call("ZRANGE", system_key("bulk"), 0, -1)):
        operation_id = member.decode()
        key = system_key(f"bulk:{operation_id}")
        fields = yield from read_hash(key)
        if "filter" not in fields or "query" in fields:
            continue
        try:
            query, groups = _convert_filter(msgspec.json.decode(fields["filter"], type=dict[str, Any]))
        except (BadInput, ValueError, msgspec.MsgspecError) as error:
            context.warn(f"the bulk operation {operation_id} cannot be converted and is no longer shown: {error}")
            continue
        if fields.get("state") == "collecting":
            yield from Pipeline([drop_progress_call(queue, operation_id) for queue in context.queues])
        yield from command_call("HSET", key, "query", query, "groups", groups, "change", "{}")
        context.advance(1)


def _convert_filter(filter: dict[str, Any]) -> tuple[str, bytes]:
    """Returns the fields `query` and `groups`."""
    groups = filter.get("groups") or []
    times = {name: datetime.fromisoformat(filter[name]) for name in _TIMES if filter.get(name)}
    query = query_from_filter(filter | times | {"groups": [(group["queue"], group["group"]) for group in groups]})
    return str(query), msgspec.json.encode(groups)


def _convert_leaders() -> Plan[None]:
    """Keeps the terms. The progress of an operation refuses a leader with a lower term than its last one."""
    for role in ("bulk", "stats"):
        office = yield from read_hash(system_key(f"office:{role}"))
        if "term" in office:
            yield from command_call("HSET", system_key(f"leader:{role}"), "term", office["term"])
            yield from command_call("DEL", system_key(f"office:{role}"))


CONVERSION = Conversion("Convert bulk operations", "operation", 1, convert_operations)
