"""Finds the queues that have a given Redis key, with one call for each Redis server."""

from collections.abc import Callable, Sequence
from functools import partial

from leaseforge.core.queries.queues import list_queue_names
from leaseforge.model.errors import ScriptFault
from leaseforge.store.call import Arg, Call, GroupByServer, Pipeline, Plan, script_call

_FEW_QUEUES = 4
"""Reading this many queues one by one is as fast as one more round trip."""


def find_queues_with(*keys: str) -> Plan[list[str]]:
    """The sorted names of the queues that may have one of these keys, such as `job:<id>`. The others have none."""
    names = yield from list_queue_names()
    return (yield from filter_queues(names, *(partial(find_queues_call, key=key) for key in keys)))


def filter_queues(queues: Sequence[str], *filters: Callable[[Sequence[str]], Call[list[str]]]) -> Plan[list[str]]:
    """Returns the queues that one of the filters keeps, and perhaps more."""
    if len(queues) <= _FEW_QUEUES:
        return list(queues)
    groups = yield from GroupByServer(queues)
    try:
        replies = yield from Pipeline([call_for(group) for group in groups for call_for in filters])
    except ScriptFault:  # a hosted server may refuse scripts that read several slots
        return list(queues)
    return sorted({name for reply in replies for name in reply})


def filter_call(script: str, queues: Sequence[str], *args: tuple[str, Arg]) -> Call[list[str]]:
    """A call of a script that filters queues. It runs on the server of the first queue."""
    return script_call(
        script, queues[0], (("queues", " ".join(queues)), *args), lambda raw: [name.decode() for name in raw]
    )


def find_queues_call(queues: Sequence[str], key: str) -> Call[list[str]]:
    """Leaves out the queues that lack a key."""
    return filter_call("find_queues", queues, ("key", key))
