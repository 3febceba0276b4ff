"""Values of attrs classes."""

import attrs

from tests.engine.values.test_values import DAY, REFUSED, WAYS


@attrs.define
class Bag:
    items: list


@WAYS
def test_bare_list_of_an_attrs_class_takes_only_plain_values(send):
    assert send(Bag([1]), Bag) == Bag([1])
    assert send(Bag([DAY]), Bag) is REFUSED
