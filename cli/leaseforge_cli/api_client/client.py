"""HTTP client for the control API: keeps one connection open, retries safely, turns errors into one line."""

import http.client
import os
import ssl
import time
from collections import Counter
from collections.abc import Callable, Iterator, Mapping
from typing import Any, Self
from urllib.parse import quote, urlencode, urlsplit

import msgspec

from leaseforge.common.config import read_settings
from leaseforge.common.retry_delays import RetryDelays
from leaseforge.common.tls import create_tls_context
from leaseforge_cli.api_client.saved_login import ApiCredentials, load_credentials
from leaseforge_cli.api_client.settings import ClientSettings
from leaseforge_cli.exit_codes import CommandFailed, ExitCode
from leaseforge_control.exact_json import decode_exactly

TIMEOUT_S = 30.0
MAX_ATTEMPTS = 3
MAX_RETRY_DELAY_S = 5.0
# The server or its Redis is restarting: a proxy answers 502 or 504, the server 503.
_RETRYABLE = (http.HTTPStatus.BAD_GATEWAY, http.HTTPStatus.SERVICE_UNAVAILABLE, http.HTTPStatus.GATEWAY_TIMEOUT)
MAX_RESPONSE_BYTES = 64 * 1024 * 1024
PAGE_SIZE = 100
MAX_PAGES = 200

_EXIT_CODES: Mapping[int, ExitCode] = {
    401: ExitCode.NOT_LOGGED_IN,
    403: ExitCode.NOT_PERMITTED,
    404: ExitCode.NOT_FOUND,
    409: ExitCode.CONFLICT,
    422: ExitCode.CONFLICT,
    429: ExitCode.API_UNAVAILABLE,
    502: ExitCode.API_UNAVAILABLE,
    503: ExitCode.API_UNAVAILABLE,
    504: ExitCode.API_UNAVAILABLE,
}


class Unreachable(CommandFailed):
    """The server did not respond. It may have processed the request."""

    def __init__(self, url: str, reason: str) -> None:
        super().__init__(f"no response from {url}: {reason}", ExitCode.API_UNAVAILABLE)


class Refused(CommandFailed):
    """The server returned an error. `kind` is the last part of the problem type, such as `queue-not-found`."""

    def __init__(self, status: int, headers: Mapping[str, str], body: bytes) -> None:
        problem = _problem(body)
        self.status = status
        self.kind = str(problem.get("type", "")).rpartition(":")[2] or str(status)
        self.retry_after_s = _seconds(headers.get("retry-after"))
        detail = str(problem.get("detail") or problem.get("title") or http.client.responses.get(status, "refused"))
        request_id = problem.get("request_id") or headers.get("x-request-id") or "-"
        hint = "; sign in with: leaseforge login" if status == http.HTTPStatus.UNAUTHORIZED else ""
        line = printable(f"{detail}{hint} ({status} {self.kind}, request {request_id})")
        super().__init__(line, _EXIT_CODES.get(status, ExitCode.FAILED))


class Response(msgspec.Struct, frozen=True):
    """A response. Header names are in lower case."""

    status: int
    headers: dict[str, str]
    body: bytes

    def json(self) -> Any:
        """Parses the body, and leaves out its `hidden_fields`.

        Raises CommandFailed if it is not JSON, because then the URL is not a Leaseforge server.
        """
        try:
            value = decode_exactly(self.body) if self.body else None
        except (msgspec.DecodeError, UnicodeDecodeError) as error:
            raise CommandFailed(f"the response is not JSON; is this a Leaseforge server? ({error})") from error
        for path in value.get("hidden_fields", ()) if isinstance(value, dict) else ():
            _remove_field(value, path)
        return value


class ApiClient:
    """Keeps one connection open. Not thread-safe. Calls `on_retry` before each retry."""

    def __init__(
        self,
        url: str,
        token: str | None = None,
        *,
        timeout_s: float = TIMEOUT_S,
        max_attempts: int = MAX_ATTEMPTS,
        on_retry: Callable[[], None] = lambda: None,
    ) -> None:
        parts = urlsplit(url)
        self._on_retry = on_retry
        self.url = url
        self._prefix = parts.path
        self._max_attempts = max_attempts
        self._headers = {"Accept": "application/json", "User-Agent": "leaseforge"}
        if token is not None:
            self._headers["Authorization"] = f"Bearer {token}"
        host, port = parts.hostname or "", parts.port
        self._connection: http.client.HTTPConnection
        if parts.scheme == "https":
            context = create_tls_context()
            self._connection = http.client.HTTPSConnection(host, port, timeout=timeout_s, context=context)
        else:
            self._connection = http.client.HTTPConnection(host, port, timeout=timeout_s)

    @classmethod
    def from_credentials(cls, credentials: ApiCredentials) -> Self:
        """Creates a client for the server and token of the credentials."""
        return cls(credentials.url, credentials.token)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        """Closes the connection. The next request opens a new one."""
        self._connection.close()

    def get(self, path: str, **query: Any) -> Any:
        """Sends a GET request and returns the JSON. Query values that are None are omitted; tuples are repeated."""
        return self.send("GET", path, query=query).json()

    def post(self, path: str, body: Any = None, *, key: str | None = None, **query: Any) -> Any:
        """Sends a POST request and returns the JSON. `key` is the Idempotency-Key, for routes that need one."""
        return self.send("POST", path, body={} if body is None else body, key=key, query=query).json()

    def delete(self, path: str, **query: Any) -> None:
        """Sends a DELETE request."""
        self.send("DELETE", path, query=query)

    def get_list(self, path: str, *, limit: int, **query: Any) -> dict[str, Any]:
        """Reads pages until there are `limit` items, and returns them as one page.

        Stops after 200 pages, for a search with few results. `next` then continues it.
        """
        page: dict[str, Any] = {}
        items: list[Any] = []
        unreadable: list[Any] = []
        first: dict[str, Any] = {}
        sums: Counter[str] = Counter()
        for _ in range(MAX_PAGES):
            page = self.get(path, limit=min(PAGE_SIZE, limit - len(items)), cursor=page.get("next"), **query)
            first = first or page
            items += page["items"]
            unreadable += page.get("unreadable", ())
            sums.update({name: page.get(name) or 0 for name in ("searched", "skipped")})
            if page.get("next") is None or len(items) >= limit:
                break
        totals: dict[str, Any] = {name: first[name] for name in ("total", "counts") if name in first}
        if unreadable:
            page["unreadable"] = unreadable
        return {**page, **totals, "items": items} | {name: count for name, count in sums.items() if name in page}

    def send(
        self,
        method: str,
        path: str,
        *,
        body: Any = None,
        key: str | None = None,
        query: Mapping[str, Any] | None = None,
    ) -> Response:
        """Sends a request, with retries while the server does not respond or is unavailable.

        Every request of the commands is safe to retry. Bytes are sent unchanged, any other body as JSON.
        Raises Refused and Unreachable.
        """
        parameters = {name: value for name, value in (query or {}).items() if value not in (None, ())}
        target = f"{self._prefix}/api/{path}" + (f"?{urlencode(parameters, doseq=True)}" if parameters else "")
        headers = dict(self._headers)
        content: bytes | None = None
        if body is not None:
            content = body if isinstance(body, bytes) else msgspec.json.encode(body)
            headers["Content-Type"] = "application/json"
        if key is not None:
            headers["Idempotency-Key"] = key
        for delay_s in self._retry_delays():
            try:
                return self._send_once(method, target, content, headers)
            except Unreachable:
                if delay_s is None:
                    raise
            except Refused as refused:
                if delay_s is None or refused.status not in _RETRYABLE:
                    raise
                delay_s = max(delay_s, min(refused.retry_after_s, MAX_RETRY_DELAY_S))
            time.sleep(delay_s)
            self._on_retry()
        raise AssertionError("the last attempt returns or raises")

    def _send_once(self, method: str, target: str, content: bytes | None, headers: Mapping[str, str]) -> Response:
        """Sends a request without retries. Raises Refused and Unreachable."""
        was_open = self._connection.sock is not None
        try:
            status, received, body = self._exchange(method, target, content, headers)
        except ssl.SSLError as error:
            self._connection.close()
            raise CommandFailed(
                f"cannot open a secure connection to {self.url}: {error}", ExitCode.API_UNAVAILABLE
            ) from error
        except (OSError, http.client.HTTPException) as error:
            self._connection.close()
            if was_open and isinstance(error, ConnectionError):
                # The server closed the idle connection: send the request on a new one.
                return self._send_once(method, target, content, headers)
            raise Unreachable(self.url, str(error) or type(error).__name__) from error
        if len(body) > MAX_RESPONSE_BYTES:
            self._connection.close()
            raise CommandFailed(f"the response is larger than {MAX_RESPONSE_BYTES:,} bytes")
        if not http.HTTPStatus.OK <= status < http.HTTPStatus.MULTIPLE_CHOICES:
            raise Refused(status, received, body)
        return Response(status, received, body)

    def _exchange(
        self, method: str, target: str, content: bytes | None, headers: Mapping[str, str]
    ) -> tuple[int, dict[str, str], bytes]:
        self._connection.request(method, target, content, dict(headers))
        response = self._connection.getresponse()
        received = {name.lower(): value for name, value in response.getheaders()}
        return response.status, received, response.read(MAX_RESPONSE_BYTES + 1)

    def _retry_delays(self) -> Iterator[float | None]:
        """Yields the delay after each attempt, and None for the last one."""
        delays = RetryDelays(first_s=0.2, longest_s=MAX_RETRY_DELAY_S)
        yield from (delays.next_s() for _ in range(self._max_attempts - 1))
        yield None


def segment(text: str) -> str:
    """Escapes user input for use as one segment of a URL path."""
    return quote(text, safe="")


def printable(text: str) -> str:
    """Replaces control characters, so that text from the server cannot control the terminal."""
    return "".join(character if character.isprintable() else "\N{REPLACEMENT CHARACTER}" for character in text)


def _remove_field(value: Any, path: str) -> None:
    """Removes a field such as `counts` or `limits.burst` from an object, or from each object of a list."""
    name, _, inner = path.partition(".")
    for item in value if isinstance(value, list) else [value]:
        if inner:
            _remove_field(item.get(name) or [], inner)
        else:
            item.pop(name, None)


def _problem(body: bytes) -> dict[str, Any]:
    try:
        return msgspec.json.decode(body, type=dict[str, Any])
    except msgspec.MsgspecError, UnicodeDecodeError:
        return {}


def _seconds(text: str | None) -> float:
    return float(text) if text is not None and text.isdecimal() else 0.0


def api_credentials() -> ApiCredentials:
    """Reads URL and token from the environment or the saved sign-in. Raises SettingsError and CommandFailed."""
    return load_credentials(read_settings(ClientSettings, os.environ))


def api_client() -> ApiClient:
    """Creates a client with these credentials."""
    return ApiClient.from_credentials(api_credentials())
