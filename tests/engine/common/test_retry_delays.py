from itertools import repeat

import pytest

from leaseforge.common.retry_delays import RetryDelays


@pytest.mark.parametrize(("drawn", "share"), [(1.0, 1.0), (0.0, 0.5)])
def test_delays_double_up_to_the_longest_and_start_again_after_a_success(drawn: float, share: float) -> None:
    delays = RetryDelays(first_s=0.1, longest_s=1.0, draw=repeat(drawn).__next__)

    assert [delays.next_s() for _ in range(6)] == [share * delay for delay in (0.1, 0.2, 0.4, 0.8, 1.0, 1.0)]
    delays.reset()
    assert delays.next_s() == share * 0.1
