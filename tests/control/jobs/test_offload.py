import asyncio
import threading
from contextvars import ContextVar

from leaseforge.model.limits import MAX_PAYLOAD_BYTES
from leaseforge.model.steps import MAX_VALUE_BYTES
from leaseforge_control.jobs.offload import run_sized

ZONE = ContextVar[str]("zone")


async def test_large_values_are_decoded_one_at_a_time_and_hold_up_no_smaller_ones() -> None:
    may_end = threading.Event()

    def decode() -> tuple[int, str]:
        may_end.wait(30)
        return threading.get_ident(), ZONE.get()

    ZONE.set("UTC")
    *large, _ = await asyncio.gather(
        *(run_sized(MAX_VALUE_BYTES, decode) for _ in range(3)), run_sized(MAX_PAYLOAD_BYTES, may_end.set)
    )

    assert large == [(large[0][0], "UTC")] * 3
