"""Keeps the tests of destinations on this machine."""

import socket

import pytest


@pytest.fixture(autouse=True)
def hosts(monkeypatch):
    """Blocks name resolution, and connections that leave loopback. Tests add names with their address and port."""
    known = {"localhost": ("127.0.0.1", None)}
    getaddrinfo, connect = socket.getaddrinfo, socket.socket.connect

    def resolve(host, port, family=0, type=0, proto=0, flags=0):
        address, mock_port = known.get(host, (host, None))
        return getaddrinfo(address, mock_port or port, family, type, proto, flags | socket.AI_NUMERICHOST)

    def connect_to_loopback(self, address):
        if self.family != socket.AF_UNIX and address[0] != "127.0.0.1":
            raise ConnectionRefusedError("tests connect to loopback only")
        connect(self, address)

    monkeypatch.setattr(socket, "getaddrinfo", resolve)
    monkeypatch.setattr(socket.socket, "connect", connect_to_loopback)
    monkeypatch.setenv("no_proxy", "*")
    return known
