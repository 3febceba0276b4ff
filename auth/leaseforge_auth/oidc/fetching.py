"""HTTP client for the provider, with limits on time and size, no redirects, and protection against SSRF.

URLs in the provider's documents are not trusted. Each host is resolved once, all its addresses are checked, and the
connection goes to one of them. So a DNS name cannot change to a private address after the check.
"""

import asyncio
import ipaddress
import socket
import ssl
from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any
from urllib.parse import urlsplit

import httpcore
import msgspec

from leaseforge.common.tls import create_tls_context
from leaseforge_auth.access.addresses import is_allowed_address, is_loopback
from leaseforge_auth.oidc.errors import SsoMisconfigured, SsoUnavailable

TIMEOUT_S = 5.0
MAX_BYTES = 1 << 20
_MAX_CONNECTIONS = 10

Resolve = Callable[[str, int], Awaitable[Sequence[str]]]


@dataclass(frozen=True, slots=True)
class JsonResponse:
    """HTTP status and JSON object. `document` is empty if an error response has no JSON."""

    status: int
    document: Mapping[str, Any]


class Fetcher:
    """Sends requests to the provider. Only `own_hosts` may have private IP addresses."""

    def __init__(
        self,
        own_hosts: Iterable[str],
        *,
        resolve: Resolve | None = None,
        timeout_s: float = TIMEOUT_S,
        tls: ssl.SSLContext | None = None,
    ) -> None:
        self._timeout_s = timeout_s
        self._tls = tls
        self._network = _CheckedNetwork(frozenset(host.lower() for host in own_hosts), resolve or _resolve)
        self._open_pool: httpcore.AsyncConnectionPool | None = None

    async def aclose(self) -> None:
        """Closes all connections."""
        if self._open_pool is not None:
            await self._open_pool.aclose()

    @property
    def _pool(self) -> httpcore.AsyncConnectionPool:
        # Created on first use, because loading the system's certificates is slow.
        if self._open_pool is None:
            self._open_pool = httpcore.AsyncConnectionPool(
                ssl_context=self._tls or create_tls_context(),
                max_connections=_MAX_CONNECTIONS,
                keepalive_expiry=10.0,
                network_backend=self._network,
            )
        return self._open_pool

    async def get(self, url: str, *, bearer: str = "") -> JsonResponse:
        """Fetches a JSON document. Raises SsoUnavailable, or SsoMisconfigured if the URL is not allowed."""
        return await self._send("GET", url, [("authorization", f"Bearer {bearer}")] if bearer else [], None)

    async def post(self, url: str, form: bytes, *, authorization: str = "") -> JsonResponse:
        """Posts a form and returns the JSON response. Raises SsoUnavailable, SsoMisconfigured."""
        headers = [("content-type", "application/x-www-form-urlencoded")]
        if authorization:
            headers.append(("authorization", authorization))
        return await self._send("POST", url, headers, form)

    async def _send(self, method: str, url: str, headers: list[tuple[str, str]], content: bytes | None) -> JsonResponse:
        check_url(url)
        host = urlsplit(url).hostname
        sent = [("accept", "application/json"), ("accept-encoding", "identity"), ("user-agent", "leaseforge"), *headers]
        timeouts = dict.fromkeys(("connect", "read", "write", "pool"), self._timeout_s)
        try:
            async with (
                asyncio.timeout(self._timeout_s),
                self._pool.stream(
                    method, url, headers=_with_host(url, sent), content=content, extensions={"timeout": timeouts}
                ) as response,
            ):
                return await _read(response, str(host))
        except (httpcore.TimeoutException, TimeoutError) as error:
            raise SsoUnavailable("provider_slow", f"{host} did not respond within {self._timeout_s:g} s") from error
        except (httpcore.NetworkError, httpcore.ProtocolError, OSError) as error:
            if error.args and isinstance(error.args[0], ssl.SSLCertVerificationError):
                advice = "for a private certificate authority, name its file in SSL_CERT_FILE"
                message = f"the certificate of {host} is not trusted ({error.args[0].verify_message}): {advice}"
                raise SsoUnavailable("provider_certificate", message) from error
            raise SsoUnavailable("provider_down", f"{host} cannot be reached") from error


def check_url(url: str) -> None:
    """Raises SsoMisconfigured unless the URL uses https or a loopback address."""
    parts = urlsplit(url)
    is_web = parts.scheme == "https" or (parts.scheme == "http" and is_loopback(parts.netloc))
    if not is_web or not parts.hostname or parts.username or not url.isascii() or not url.isprintable() or " " in url:
        raise SsoMisconfigured("bad_endpoint", "the provider's configuration contains a URL that does not use https")


class _CheckedNetwork(httpcore.AsyncNetworkBackend):
    """Network backend that resolves a host, checks all its addresses and connects to one of them."""

    def __init__(self, own_hosts: frozenset[str], resolve: Resolve) -> None:
        self._own_hosts = own_hosts
        self._resolve = resolve
        self._inner = httpcore.AnyIOBackend()

    async def connect_tcp(
        self,
        host: str,
        port: int,
        timeout: float | None = None,  # noqa: ASYNC109 - the library's own signature
        local_address: str | None = None,
        socket_options: Iterable[httpcore.SOCKET_OPTION] | None = None,
    ) -> httpcore.AsyncNetworkStream:
        """Connects to the first address that accepts the connection."""
        name = host.lower().strip("[]")
        found = await self._resolve(name, port)
        if not found or not all(is_allowed_address(address, is_own=name in self._own_hosts) for address in found):
            raise SsoMisconfigured(
                "private_address",
                f"the provider's host {name} has a private IP address: add it to LEASEFORGE_OIDC_ALLOWED_HOSTS",
            )
        if is_loopback(f"[{name}]" if ":" in name else name) and not all(
            ipaddress.ip_address(address).is_loopback for address in found
        ):
            raise SsoMisconfigured("bad_endpoint", f"{name} does not resolve to a loopback address")
        for address in found[:-1]:
            try:
                return await self._inner.connect_tcp(address, port, timeout, local_address, socket_options)
            except httpcore.ConnectError:
                continue
        return await self._inner.connect_tcp(found[-1], port, timeout, local_address, socket_options)

    async def connect_unix_socket(
        self,
        path: str,
        timeout: float | None = None,  # noqa: ASYNC109 - the library's own signature
        socket_options: Iterable[httpcore.SOCKET_OPTION] | None = None,
    ) -> httpcore.AsyncNetworkStream:
        """Not supported."""
        raise SsoMisconfigured("bad_endpoint", "the provider cannot be reached through a Unix socket")

    async def sleep(self, seconds: float) -> None:
        """Required by the library."""
        await asyncio.sleep(seconds)


async def _resolve(host: str, port: int) -> Sequence[str]:
    try:
        found = await asyncio.get_running_loop().getaddrinfo(host, port, type=socket.SOCK_STREAM)
    except OSError as error:
        raise SsoUnavailable("provider_down", f"{host} cannot be resolved") from error
    return [str(entry[4][0]) for entry in found]


def _with_host(url: str, headers: list[tuple[str, str]]) -> list[tuple[str, str]]:
    return [("host", urlsplit(url).netloc), *headers]


async def _read(response: httpcore.Response, host: str) -> JsonResponse:
    if 300 <= response.status < 400:
        raise SsoMisconfigured("redirected", f"{host} responded with a redirect: configure the final URL instead")
    if any(name.lower() == b"content-encoding" and value != b"identity" for name, value in response.headers):
        raise SsoUnavailable("provider_answer", f"{host} sent a compressed response, which is not supported")
    body = bytearray()
    async for chunk in response.aiter_stream():
        body += chunk
        if len(body) > MAX_BYTES:
            raise SsoUnavailable("provider_answer", f"{host} sent more than 1 MiB")
    try:
        document = msgspec.json.decode(body)
    except msgspec.MsgspecError, RecursionError, UnicodeDecodeError:
        document = None
    if not isinstance(document, dict):
        if response.status < 300:
            raise SsoUnavailable("provider_answer", f"{host} did not send a JSON object")
        document = {}
    return JsonResponse(response.status, document)
