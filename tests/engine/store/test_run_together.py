"""Plans that share their round trips."""

import pytest

from leaseforge.store.call import PIPELINE_CALLS, Pipeline, run_together


def test_each_plan_gets_its_own_replies_from_pipelines_of_a_limited_size():
    def plan(*stages):
        replies = []
        for calls in stages:
            replies += yield from Pipeline(calls)
        return replies

    many = list(range(PIPELINE_CALLS))
    together = run_together([plan(["a"], ["b", "c"]), plan(), plan(many, [], ["d"])])
    sizes, replies = [], None

    with pytest.raises(StopIteration) as end:  # noqa: PT012 -- the loop ends with the plan
        while True:
            replies = together.send(replies).calls  # each call is its own reply
            sizes.append(len(replies))

    assert end.value.value == [["a", "b", "c"], [], [*many, "d"]]
    assert sizes == [PIPELINE_CALLS, 1, 2, 1]
