"""Opens listening sockets. The host `::` means all interfaces, with IPv4 and IPv6."""

import socket


def find_all_interfaces() -> str:
    """Returns the host that listens on all interfaces of this machine."""
    return "::" if socket.has_dualstack_ipv6() else "0.0.0.0"  # noqa: S104


def open_listener(address: tuple[str, int], *, backlog: int = 128) -> socket.socket:
    """Returns a listening TCP socket. Raises OSError."""
    host = address[0]
    return socket.create_server(
        address,
        family=socket.AF_INET6 if ":" in host else socket.AF_INET,
        backlog=backlog,
        dualstack_ipv6=host == "::" and socket.has_dualstack_ipv6(),
    )


def format_address(address: tuple[str, int]) -> str:
    """Returns host:port, with brackets around an IPv6 address."""
    host, port = address[:2]
    return f"[{host}]:{port}" if ":" in host else f"{host}:{port}"


def find_local_address(address: tuple[str, int]) -> tuple[str, int]:
    """Returns where a program on this machine reaches a listener. IPv4, because a container may have no `::1`."""
    host, port = address
    return "127.0.0.1" if host in ("0.0.0.0", "::") else host, port  # noqa: S104 - compared with, not bound to
