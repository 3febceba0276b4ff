"""Test processes never get the same port."""

import socket
import subprocess
import sys

from tests.support import free_port, ports
from tests.support.docs import ROOT


def test_no_port_is_handed_out_twice():
    firsts = [free_port(following=2) for _ in range(70)]

    assert len({first + offset for first in firsts for offset in range(3)}) == 210
    assert all(first // ports.BLOCK_SIZE == (first + 2) // ports.BLOCK_SIZE for first in firsts)


def test_another_process_cannot_get_a_port_of_our_block():
    block = free_port() // ports.BLOCK_SIZE * ports.BLOCK_SIZE
    program = f"import ports; ports.BLOCKS = [{block}]; print(ports.free_port())"

    other = subprocess.run([sys.executable, "-c", program], cwd=ROOT / "tests/support", capture_output=True, text=True)

    assert "all blocks of ports are reserved" in other.stderr


def test_a_port_that_another_program_uses_is_skipped(monkeypatch):
    used, unused = free_port(), free_port()
    monkeypatch.setattr(ports, "_reserved_ports", iter([used, unused]))

    with socket.create_server(("127.0.0.1", used)):
        assert free_port() == unused
