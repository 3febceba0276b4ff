"""Senders of jobs over HTTP and gRPC. Each thread has one, with its own connection."""

from collections.abc import Callable, Mapping
from typing import Any, Protocol, Self

from leaseforge_cli.api_client.client import ApiClient, Refused, Unreachable
from leaseforge_cli.api_client.saved_login import ApiCredentials
from leaseforge_cli.exit_codes import CommandFailed, ExitCode


class EnqueueFailed(CommandFailed):
    """A job was rejected, or had no response after all attempts. `kind` groups equal errors."""

    def __init__(self, kind: str, message: str, code: int = ExitCode.FAILED) -> None:
        self.kind = kind
        super().__init__(message, code)


class JobSender(Protocol):
    """Sends jobs over one connection. Retries while the server does not respond."""

    def __enter__(self) -> Self: ...

    def __exit__(self, *_: object) -> None: ...

    def check_access(self) -> None:
        """Raises CommandFailed if the server does not respond or rejects the token."""

    def enqueue(self, job: Mapping[str, Any], key: str) -> str:
        """Enqueues a job, given as for `POST /api/jobs`, with an idempotency key. Returns its id.

        Raises EnqueueFailed.
        """


type OpenSender = Callable[[Callable[[], None]], JobSender]
"""Opens the connection of a thread. The argument is called before each retry."""


class HttpSender:
    """Sends jobs to the API."""

    def __init__(self, credentials: ApiCredentials, max_attempts: int, on_retry: Callable[[], None]) -> None:
        self._credentials = credentials
        self._client = ApiClient(credentials.url, credentials.token, max_attempts=max_attempts, on_retry=on_retry)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self._client.__exit__()

    def check_access(self) -> None:
        """Raises CommandFailed if the server does not respond or rejects the token."""
        with ApiClient.from_credentials(self._credentials) as client:
            client.get("auth/me")

    def enqueue(self, job: Mapping[str, Any], key: str) -> str:
        """Enqueues a job. Returns its id. Raises EnqueueFailed."""
        try:
            return str(self._client.send("POST", "jobs", body=job, key=key).json()["id"])
        except Refused as refused:
            raise EnqueueFailed(f"{refused.status} {refused.kind}", str(refused), refused.code) from refused
        except Unreachable as error:
            raise EnqueueFailed("no response", str(error), error.code) from error
        except CommandFailed as error:
            raise EnqueueFailed("other", str(error), error.code) from error
