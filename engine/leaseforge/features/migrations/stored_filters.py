"""Converts the filters that layout 1 stored in saved views and bulk operations to queries."""

from collections.abc import Mapping
from typing import Any

from leaseforge.model.errors import BadInput, FieldProblem
from leaseforge.model.query import JobQuery

_LINK_PARAMETERS = frozenset({"queue", "state", "group", "type", "tag", "text", "operation", "within"})
_STATES_OF_LISTS = {"jobs": None, "dead": ("dead",), "delayed": ("scheduled", "retrying")}


def query_from_link(list_name: str, parameters: Mapping[str, str]) -> JobQuery:
    """Converts the link of a saved view of the list `jobs`, `dead` or `delayed`. Raises BadInput."""
    given = {name: parameters[name] for name in _LINK_PARAMETERS if parameters.get(name)}
    within = given.pop("within", "0")
    if not (within.isascii() and within.isdecimal() and len(within) < 10):
        raise BadInput([FieldProblem("within", "must be a whole number of seconds")])
    time = {"finished" if list_name == "dead" else "created": f"{int(within)}s"} if int(within) else {}
    error = given.pop("text", None)
    return (
        JobQuery().narrow(state=_STATES_OF_LISTS[list_name]).narrow(**dict(sorted(given.items())), error=error, **time)
    )


def query_from_filter(filter: Mapping[str, Any]) -> JobQuery:
    """Converts the filter of a bulk operation. Times are datetimes or Unix ms. Raises BadInput.

    Of `groups`, pairs of queue and group, the query has only the queues. `BulkRequest.groups` takes the pairs.
    """
    query = JobQuery().narrow(
        **{name: filter.get(name) for name in ("queue", "state", "group", "operation", "type", "tag", "error")},
        id=filter.get("ids"),
    )
    query = query.narrow(state=filter.get("states"))
    if groups := filter.get("groups"):
        query = query.narrow(queue=[queue for queue, _ in groups], state="dead")
    for name in ("created", "finished"):
        query = query.between(name, filter.get(f"{name}_since"), filter.get(f"{name}_until"))
    return query
