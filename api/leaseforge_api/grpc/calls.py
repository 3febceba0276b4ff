"""Handles every call: authenticates it, converts errors to status codes, and records it."""

import asyncio
import secrets
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping
from contextvars import ContextVar
from dataclasses import dataclass
from typing import Any

import grpc
import structlog
from google.protobuf.message import DecodeError
from grpc_health.v1 import health
from grpc_reflection.v1alpha import reflection

from leaseforge.model.errors import BadInput, FieldProblem
from leaseforge.model.trace_context import TraceContext, read_headers
from leaseforge.observability import log_events
from leaseforge_api.grpc.access import Access, with_certificate
from leaseforge_api.grpc.errors import code_of, status_of
from leaseforge_api.grpc.field_limits import check_field_limits
from leaseforge_api.grpc.metrics import GatewayMeters
from leaseforge_auth.access.identity import Identity
from leaseforge_auth.errors import NotAuthenticated, QueueNotPermitted

type Handler = "grpc.RpcMethodHandler[Any, Any]"
MAX_REFLECTIONS = 8
"""Open calls of the reflection service. It needs no token, and each call can send messages of 4 MB."""
_HANDLERS: Mapping[tuple[bool, bool], Callable[..., Handler]] = {
    (False, False): grpc.unary_unary_rpc_method_handler,
    (False, True): grpc.unary_stream_rpc_method_handler,
    (True, True): grpc.stream_stream_rpc_method_handler,
}
"""By whether requests and responses are streams."""

log = structlog.get_logger()


@dataclass(frozen=True, slots=True)
class Caller:
    """The caller of the current call. `authorization` is the credential that was sent."""

    identity: Identity
    authorization: str | None
    trace: TraceContext | None


CALLER: ContextVar[Caller] = ContextVar("caller")


class CallInterceptor(grpc.aio.ServerInterceptor):
    """Refuses calls before their request is read, and sets CALLER for the others."""

    def __init__(self, access: Access, meters: GatewayMeters) -> None:
        self._access = access
        self._meters = meters
        self._reflections = 0

    async def intercept_service(
        self,
        continuation: Callable[[grpc.HandlerCallDetails], Awaitable[Handler | None]],
        handler_call_details: grpc.HandlerCallDetails,
    ) -> Handler | None:
        """Returns the handler of one call."""
        started = time.perf_counter()
        found = await continuation(handler_call_details)
        service, _, method = handler_call_details.method.removeprefix("/").partition("/")
        handler: Any = found
        if handler is None or service == health.SERVICE_NAME:
            return found
        if service == reflection.SERVICE_NAME:
            return grpc.stream_stream_rpc_method_handler(
                self._reflect(handler.stream_stream), handler.request_deserializer, handler.response_serializer
            )
        received: Any = handler_call_details.invocation_metadata
        metadata: dict[str, Any] = dict(received)
        authorization = metadata.get("authorization")
        self._meters.identifying += 1
        try:
            if [name for name, _ in received].count("authorization") > 1:
                raise NotAuthenticated("send `authorization` only once", had_credential=True)
            identity = await self._access.identify(method, authorization)
        except Exception as error:
            refusal = error
        else:
            trace = read_headers(metadata.get("traceparent"), metadata.get("tracestate"))
            answer = handler.unary_unary or handler.unary_stream or handler.stream_stream

            async def respond(request: Any, context: Any) -> Any:
                known = with_certificate(identity, context.auth_context().get("x509_common_name", ()))
                CALLER.set(Caller(known, authorization, trace))

                async def decode_and_answer() -> Any:
                    decode = _decode_all if handler.request_streaming else _decode
                    return await answer(decode(method, handler.request_deserializer, request), context)

                return await self._answer(method, started, known, context, decode_and_answer())

            # Without a deserializer: errors that the library's raises would not reach `_answer`.
            create = _HANDLERS[handler.request_streaming, handler.response_streaming]
            return create(respond, None, handler.response_serializer)
        finally:
            self._meters.identifying -= 1

        async def refuse(_requests: Any, context: Any) -> None:
            await self._answer(method, started, None, context, _fail(refusal))

        # As a stream, because the server reads the request of other handlers before it calls them.
        return grpc.stream_stream_rpc_method_handler(refuse)

    def _reflect(self, answer: Callable[..., AsyncIterator[Any]]) -> Callable[..., AsyncIterator[Any]]:
        async def respond(requests: Any, context: Any) -> AsyncIterator[Any]:
            if self._reflections >= MAX_REFLECTIONS:
                await context.abort(grpc.StatusCode.UNAVAILABLE, "too many reflection calls: try again in a moment")
            self._reflections += 1
            try:
                async for message in answer(requests, context):
                    yield message
            finally:
                self._reflections -= 1

        return respond

    async def _answer(
        self, method: str, started: float, identity: Identity | None, context: Any, answer: Awaitable[Any]
    ) -> Any:
        request_id = secrets.token_hex(16)
        code = grpc.StatusCode.OK
        self._meters.in_flight += 1
        with structlog.contextvars.bound_contextvars(request_id=request_id):
            try:
                return await answer
            except asyncio.CancelledError:
                is_late = context.time_remaining() == 0
                code = grpc.StatusCode.DEADLINE_EXCEEDED if is_late else grpc.StatusCode.CANCELLED
                raise
            except grpc.aio.InternalError:
                # The client went away while a message was being sent.
                code = grpc.StatusCode.CANCELLED
                raise asyncio.CancelledError from None
            except Exception as error:
                code = code_of(error)
                log_queue_refusal(error, identity)
                if code is grpc.StatusCode.INTERNAL:
                    log.error(log_events.REQUEST_FAILED, request_id=request_id, exc_info=error)
                await context.abort_with_status(status_of(error, request_id))
            finally:
                self._meters.in_flight -= 1
                duration_s = time.perf_counter() - started
                self._meters.answered(method, code, duration_s)
                log.info(
                    log_events.CALL_ANSWERED,
                    method=method,
                    code=code.name,
                    duration_ms=round(duration_s * 1000, 1),
                    user=identity.username if identity else None,
                )


def log_queue_refusal(error: Exception, identity: Identity | None) -> None:
    """Logs a refusal that the server would audit. The gateway's Redis user may not write the audit trail."""
    if isinstance(error, QueueNotPermitted) and identity:
        log.warning(log_events.QUEUE_REFUSED, queue=error.queue, user=identity.username, token=identity.token_id)


async def _fail(error: Exception) -> None:
    raise error


def _decode(method: str, deserialize: Callable[[bytes], Any], content: bytes) -> Any:
    check_field_limits(method, content)
    try:
        return deserialize(content)
    except DecodeError as error:
        raise BadInput([FieldProblem("", f"use the message types of queue.proto: {error}")]) from error


async def _decode_all(
    method: str, deserialize: Callable[[bytes], Any], contents: AsyncIterator[bytes]
) -> AsyncIterator[Any]:
    async for content in contents:
        yield _decode(method, deserialize, content)
