"""A task that needs much CPU time, in a child process: `leaseforge worker primes --queues numbers`.

    count_primes.enqueue(below=5_000_000)

In a thread of the worker, such a task would hold the GIL and slow down all others. With `isolate=True` it runs in a
child process on another core.
"""

from math import isqrt
from typing import Annotated

import msgspec

from leaseforge import current_context, task

BLOCK = 50_000


class Stopped(Exception):
    """The attempt was stopped before it was finished."""


@task(queue="numbers", isolate=True, memory_mb=256, cpu_time=600, timeout=900, max_attempts=3)
def count_primes(below: Annotated[int, msgspec.Meta(ge=0, le=100_000_000)]) -> int:
    """Counts the primes below a number. After each block it reports progress and checks whether it must stop.

    A task that does not check `ctx.cancelled` is killed when it must stop, and cannot clean up.
    """
    ctx = current_context()
    small = _primes(isqrt(max(below - 1, 0)))
    count = 0
    for start in range(2, below, BLOCK):
        if ctx.cancelled:
            raise Stopped(f"stopped at {start:,}")
        count += _count(start, min(start + BLOCK, below), small)
        ctx.progress(100 * min(start + BLOCK, below) / below, f"{count:,} primes")
    return count


def _primes(highest: int) -> list[int]:
    """Returns all primes up to and including `highest`."""
    sieve = bytearray([1]) * (highest + 1)
    found = []
    for number in range(2, highest + 1):
        if sieve[number]:
            found.append(number)
            sieve[number * number :: number] = bytes(len(range(number * number, highest + 1, number)))
    return found


def _count(start: int, end: int, small: list[int]) -> int:
    """Counts the primes from `start` to `end` (exclusive). `small` has the primes up to the square root of `end`."""
    sieve = bytearray([1]) * (end - start)
    for prime in small:
        first = max(prime * prime, -(-start // prime) * prime)
        sieve[first - start :: prime] = bytes(len(range(first, end, prime)))
    return sum(sieve)
