"""`limit` finds protected data in every kind of container, or refuses the container."""

from collections import defaultdict, deque
from types import MappingProxyType, SimpleNamespace
from typing import NamedTuple

import pytest
from msgspec import Struct

from leaseforge_auth.access.identity import Identity
from leaseforge_control.reads.visibility import FromPayload, limit

VIEWER = Identity("ada", (), frozenset(), "session")
SECRET, HIDDEN = FromPayload("mail", "secret"), FromPayload("mail", None)


class Row(NamedTuple):
    number: int
    value: object


class Record(Struct):
    value: object


@pytest.mark.parametrize(
    "wrap",
    [
        lambda value: Row(1, value),
        Record,
        lambda value: [Record({"row": Row(1, (value,))})],
        lambda value: frozenset({value}),
        lambda value: defaultdict(list, key=value),
        lambda value: MappingProxyType({"key": value}),
    ],
)
def test_protected_data_is_removed_from_a_container(wrap):
    assert limit(VIEWER, wrap(SECRET)) == wrap(HIDDEN)


@pytest.mark.parametrize("data", [SimpleNamespace(value=SECRET), deque([SECRET]), iter([SECRET])])
def test_unknown_container_is_refused(data):
    with pytest.raises(TypeError, match="has no rule"):
        limit(VIEWER, [data])
