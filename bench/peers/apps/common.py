"""The tasks of all applications. They write their runs to a file, because a worker may have several processes."""

import os
import time

from bench.peers.programs.protocol import Payload

URL = os.environ["BENCH_URL"]
IS_URGENT_ROW = os.environ["BENCH_URGENT"] == "1"
_RUNS = os.open(os.environ["BENCH_RUNS"], os.O_WRONLY | os.O_APPEND | os.O_CREAT)
_WAIT_S = float(os.environ["BENCH_WAIT_S"])


def work(payload: Payload) -> None:
    """Waits if the workload says so, and records the run."""
    if _WAIT_S:
        time.sleep(_WAIT_S)
    os.write(_RUNS, f"{payload['value']} {time.monotonic()}\n".encode())


def urgent(payload: Payload) -> None:
    """Takes as long as `work`, and records the seconds from its enqueue call to its start."""
    wait_s = time.monotonic() - payload["value"]
    time.sleep(_WAIT_S)
    os.write(_RUNS, f"urgent {wait_s}\n".encode())


def answer(payload: Payload) -> Payload:
    """Returns its payload."""
    return payload
