"""Converts exceptions to gRPC status codes, with the same texts as the HTTP API."""

from collections.abc import Mapping
from http import HTTPStatus

import grpc
from google.protobuf.duration_pb2 import Duration
from google.protobuf.message import Message
from google.rpc.error_details_pb2 import BadRequest, RequestInfo, RetryInfo
from google.rpc.status_pb2 import Status
from grpc_status import rpc_status

from leaseforge.model.errors import BadInput, IdempotencyConflict, JournalFull, StoreFull, TooManyQueues
from leaseforge_api.errors import error_message, kind_of
from leaseforge_auth.errors import TryAgainLater

MAX_MESSAGE_BYTES = 1024
MAX_VIOLATIONS = 20
"""Limits of a status. Clients refuse more than 8 KiB of metadata, and would not see the status code."""
_CODES: Mapping[type[Exception], grpc.StatusCode] = {
    IdempotencyConflict: grpc.StatusCode.ALREADY_EXISTS,
    JournalFull: grpc.StatusCode.RESOURCE_EXHAUSTED,
    StoreFull: grpc.StatusCode.RESOURCE_EXHAUSTED,
    TooManyQueues: grpc.StatusCode.RESOURCE_EXHAUSTED,
}
"""Exceptions whose status code does not follow from their HTTP status."""
_CODES_BY_STATUS: Mapping[int, grpc.StatusCode] = {
    400: grpc.StatusCode.INVALID_ARGUMENT,
    401: grpc.StatusCode.UNAUTHENTICATED,
    403: grpc.StatusCode.PERMISSION_DENIED,
    404: grpc.StatusCode.NOT_FOUND,
    409: grpc.StatusCode.FAILED_PRECONDITION,
    413: grpc.StatusCode.INVALID_ARGUMENT,
    429: grpc.StatusCode.RESOURCE_EXHAUSTED,
    503: grpc.StatusCode.UNAVAILABLE,
}


def code_of(error: Exception) -> grpc.StatusCode:
    """Returns the status code for any exception; INTERNAL for unexpected ones."""
    for cls in type(error).__mro__:
        if (code := _CODES.get(cls)) is not None:
            return code
    return _CODES_BY_STATUS.get(kind_of(error).status, grpc.StatusCode.INTERNAL)


def status_of(error: Exception, request_id: str) -> grpc.Status:
    """Returns the status to end a call with.

    Its details name invalid fields (BadRequest), when to try again (RetryInfo), or the id under which an unexpected
    error was logged (RequestInfo).
    """
    kind, code = kind_of(error), code_of(error)
    message = kind.advice if kind.hides_message else error_message(error)
    details: list[Message] = []
    if isinstance(error, BadInput):
        violations = [
            BadRequest.FieldViolation(field=problem.field, description=problem.message)
            for problem in error.problems[:MAX_VIOLATIONS]
        ]
        details.append(BadRequest(field_violations=violations))
    retry_after_s = error.retry_after_s if isinstance(error, TryAgainLater) else kind.retry_after_s
    if retry_after_s is not None:
        details.append(RetryInfo(retry_delay=Duration(seconds=retry_after_s)))
    if kind.status == HTTPStatus.INTERNAL_SERVER_ERROR:
        message = f"internal error: it was logged under the request id {request_id}"
        details.append(RequestInfo(request_id=request_id))
    message = message.encode()[:MAX_MESSAGE_BYTES].decode(errors="ignore")
    status = Status(code=code.value[0], message=message)
    for detail in details:
        status.details.add().Pack(detail)
    return rpc_status.to_status(status)
