"""Sends demo jobs through the gRPC gateway. Needs the extra `grpc`."""

import os
import time
from collections.abc import Callable, Mapping
from typing import Any, Self
from urllib.parse import urlsplit

import grpc
import msgspec

from leaseforge.common.config import read_settings
from leaseforge.common.retry_delays import RetryDelays
from leaseforge.model.retry_policy import RetryPolicy
from leaseforge_api.grpc.queue_pb2 import EnqueueTaskRequest, EnqueueTaskResponse
from leaseforge_api.grpc.queue_pb2_grpc import QueueServiceStub
from leaseforge_cli.api_client.client import MAX_ATTEMPTS, MAX_RETRY_DELAY_S, TIMEOUT_S, printable
from leaseforge_cli.api_client.saved_login import read_login
from leaseforge_cli.api_client.settings import ClientSettings
from leaseforge_cli.exit_codes import ExitCode
from leaseforge_cli.loadgen.senders import EnqueueFailed

_RETRYABLE = (grpc.StatusCode.UNAVAILABLE, grpc.StatusCode.DEADLINE_EXCEEDED)
_EXIT_CODES: Mapping[grpc.StatusCode, ExitCode] = {
    grpc.StatusCode.UNAUTHENTICATED: ExitCode.NOT_LOGGED_IN,
    grpc.StatusCode.PERMISSION_DENIED: ExitCode.NOT_PERMITTED,
    grpc.StatusCode.UNAVAILABLE: ExitCode.API_UNAVAILABLE,
    grpc.StatusCode.DEADLINE_EXCEEDED: ExitCode.API_UNAVAILABLE,
}
_CHANNEL_OPTIONS = (
    ("grpc.use_local_subchannel_pool", 1),  # else all threads share one connection
    ("grpc.enable_http_proxy", 0),
)


class GrpcSender:
    """Sends jobs with EnqueueTask, as clients of ForgeQueue do."""

    def __init__(self, url: str, token: str | None, max_attempts: int, on_retry: Callable[[], None]) -> None:
        self._url = url
        self._max_attempts = max_attempts
        self._on_retry = on_retry
        self._metadata = () if token is None else (("authorization", f"Bearer {token}"),)
        parts = urlsplit(url)
        if parts.scheme == "https":
            address = parts.netloc if parts.port else f"{parts.netloc}:443"
            self._channel = grpc.secure_channel(address, grpc.ssl_channel_credentials(), _CHANNEL_OPTIONS)
        else:
            address = parts.netloc if parts.port else f"{parts.netloc}:80"
            self._channel = grpc.insecure_channel(address, _CHANNEL_OPTIONS)
        self._enqueue_task: grpc.UnaryUnaryMultiCallable[EnqueueTaskRequest, EnqueueTaskResponse]
        self._enqueue_task = QueueServiceStub(self._channel).EnqueueTask

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self._channel.close()

    def check_access(self) -> None:
        """Raises CommandFailed if the gateway does not respond or rejects the token."""
        try:
            # A request without a task type stores nothing. The gateway checks the token first.
            self._send(EnqueueTaskRequest(), min(self._max_attempts, MAX_ATTEMPTS))
        except EnqueueFailed as error:
            if error.kind != grpc.StatusCode.INVALID_ARGUMENT.name:
                raise

    def enqueue(self, job: Mapping[str, Any], key: str) -> str:
        """Enqueues a job. Returns its id. Raises EnqueueFailed."""
        request = EnqueueTaskRequest(
            task_type=job["type"],
            payload=msgspec.json.encode(job["payload"]),
            # Without it, jobs that fail would be retried without limit.
            max_retries=RetryPolicy().max_attempts,
            delay_seconds=round(job.get("delay_seconds", 0)),
            queue=job["queue"],
            tags=job["tags"],
            idempotency_key=key,
        )
        return self._send(request, self._max_attempts).task_id

    def _send(self, request: EnqueueTaskRequest, max_attempts: int) -> EnqueueTaskResponse:
        delays = RetryDelays(first_s=0.2, longest_s=MAX_RETRY_DELAY_S)
        for attempt in range(1, max_attempts + 1):
            try:
                return self._enqueue_task(request, timeout=TIMEOUT_S, metadata=self._metadata)
            except grpc.RpcError as error:
                if attempt == max_attempts or error.code() not in _RETRYABLE:
                    raise self._failure(error) from error
            time.sleep(delays.next_s())
            self._on_retry()
        raise AssertionError("the last attempt returns or raises")

    def _failure(self, error: grpc.RpcError) -> EnqueueFailed:
        code = error.code()
        hint = "; sign in with leaseforge login, or set LEASEFORGE_TOKEN" if code.name == "UNAUTHENTICATED" else ""
        message = f"gateway {self._url}: {error.details()}{hint} ({code.name})"
        return EnqueueFailed(code.name, printable(message), _EXIT_CODES.get(code, ExitCode.FAILED))


def gateway_token(url: str) -> str | None:
    """Returns LEASEFORGE_TOKEN, else the saved token if its server has the same scheme and host, else None."""
    if (token := read_settings(ClientSettings, os.environ).token) is not None:
        return token
    saved = read_login()
    return saved.token if saved is not None and _origin(saved.url) == _origin(url) else None


def _origin(url: str) -> tuple[str, str | None]:
    parts = urlsplit(url)
    return parts.scheme, parts.hostname
