"""Loopback ports for the servers of tests.

A server binds its port some time after a test chose it, and again after a restart. So each test process reserves
blocks of ports: it keeps the first port of a block bound until it exits, and hands out each of the others once.
"""

import random
import socket
import threading
from collections.abc import Iterator
from itertools import islice

BLOCK_SIZE = 100
BLOCKS = range(10_000, 32_000, BLOCK_SIZE)
"""Below the range from which the system takes the ports of outgoing connections."""


def free_port(*, following: int = 0) -> int:
    """Returns a free port. No other call in any process gets it, or one of the `following` ports after it."""
    with _lock:
        while True:
            ports = list(islice(_reserved_ports, 1 + following))
            assert ports, "all blocks of ports are reserved or used up"
            if ports[-1] == ports[0] + following and all(map(_is_free, ports)):
                return ports[0]


def _reserve_ports() -> Iterator[int]:
    for first in random.sample(BLOCKS, len(BLOCKS)):
        with socket.socket() as reservation:
            if _bind(reservation, first):
                reservation.detach()  # stays bound until the process exits
                yield from range(first + 1, first + BLOCK_SIZE)


def _is_free(port: int) -> bool:
    with socket.socket() as probe:
        return _bind(probe, port)


def _bind(unbound: socket.socket, port: int) -> bool:
    try:
        unbound.bind(("127.0.0.1", port))
    except OSError:
        return False
    return True


_lock = threading.Lock()
_reserved_ports = _reserve_ports()
