"""The limit of nesting counts arrays and objects alike."""

import json

import pytest

from leaseforge.values.json_depth import is_too_deep
from tests.support.generated_json import draw_json


def count_levels(value):
    return 1 + max(map(count_levels, value), default=0) if isinstance(value, list) else 0


@pytest.mark.parametrize(("start", "end"), [("[[", "]]"), ('{"a":[', "]}"), ('[{"a":', "}]"), ('{"a":{"a":', "}}")])
@pytest.mark.parametrize(("innermost", "is_refused"), [("1", False), ('"[{"', False), ("[]", True), ("{}", True)])
def test_128_levels_pass_and_129_do_not(start, end, innermost, is_refused):
    assert is_too_deep((start * 64 + innermost + end * 64).encode()) is is_refused


@pytest.mark.slow
@pytest.mark.parametrize("depth", [30, 65, 127, 128, 129, 130])
def test_the_check_agrees_with_a_parser(chance, depth):
    for _ in range(10):
        text = draw_json(chance, depth)
        as_lists = json.loads(text, object_pairs_hook=lambda members: [value for _, value in members])

        assert is_too_deep(text.encode()) is (count_levels(as_lists) > 128), text
