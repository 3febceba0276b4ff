"""When each release of the application first ran. Workers report their release."""

from collections.abc import Iterable, Sequence
from datetime import UTC, datetime
from typing import Any, NamedTuple

from leaseforge.model.decoding import int_or_zero, read_fields
from leaseforge.model.keys import SYSTEM
from leaseforge.store.call import Arg, Call, fixed_key, read_key_call, script_call


class Release(NamedTuple):
    """A release and the start of its first worker."""

    at: datetime
    name: str


def record_releases(releases: Iterable[Release]) -> Call[int]:
    """Stores releases. A known release keeps its earliest time."""
    rest: list[Arg] = []
    for at, name in releases:
        rest += (name, round(at.timestamp() * 1000))
    return script_call("record_releases", SYSTEM, (), int, rest)


def list_releases() -> Call[list[Release]]:
    """The latest 500 releases, oldest first."""

    def read(raw: Sequence[Any]) -> list[Release]:
        starts = read_fields(raw)
        return [Release(datetime.fromtimestamp(int_or_zero(ms) / 1000, UTC), name) for name, ms in starts.items()]

    return read_key_call("ZRANGE", fixed_key(SYSTEM, "releases"), -500, -1, "WITHSCORES", read=read)
