"""Checks whether the server's address is free, and whether the server is ready."""

import asyncio
import errno

from leaseforge.common.sockets import find_local_address, format_address, open_listener
from leaseforge_cli.exit_codes import CommandFailed, ExitCode


def check_free(address: tuple[str, int], *, variable: str = "LEASEFORGE_API_ADDR") -> None:
    """Raises CommandFailed if the port is in use or the address does not belong to this machine.

    The message names the variable that changes the address.
    """
    text, port = format_address(address), address[1]
    try:
        open_listener(address).close()
    except OSError as error:
        if error.errno == errno.EADDRINUSE:
            raise CommandFailed(
                f"port {port} is in use: stop the program that listens on {text}, "
                f"or choose another address ({variable}=127.0.0.1:{port + 1})",
                ExitCode.ADDRESS_IN_USE,
            ) from error
        raise CommandFailed(f"cannot listen on {text}: {error.strerror}; see {variable}", ExitCode.SETTINGS) from error


def local_url(address: tuple[str, int]) -> str:
    """Returns the URL for a browser on this machine."""
    return f"http://{format_address(find_local_address(address))}"


async def wait_until_ready(address: tuple[str, int], root_path: str = "") -> None:
    """Waits until `GET /ready` answers 200. Has no timeout: the caller notices if the server exits."""
    while True:
        try:
            async with asyncio.timeout(2.0):
                if await _status(address, root_path) == 200:
                    return
        except OSError, TimeoutError:
            pass
        await asyncio.sleep(0.1)


async def _status(address: tuple[str, int], root_path: str) -> int:
    reader, writer = await asyncio.open_connection(*find_local_address(address))
    try:
        writer.write(f"GET {root_path.rstrip('/')}/ready HTTP/1.0\r\nHost: localhost\r\n\r\n".encode())
        line = (await reader.readline()).split()
        return int(line[1]) if len(line) > 1 and line[1].isdigit() else 0
    finally:
        writer.close()
