"""Converts between the JSON of a job and the call of its task's function."""

import inspect
from abc import ABC, abstractmethod
from collections.abc import Callable, Container, Sequence
from contextlib import suppress
from typing import Any

import msgspec

from leaseforge import compat
from leaseforge.model import payloads
from leaseforge.model.errors import BadInput, FieldProblem
from leaseforge.model.job_request import JobOptions
from leaseforge.model.validation import encode_payload
from leaseforge.tasks.errors import BadPayload, TaskError
from leaseforge.tasks.middleware import Handler
from leaseforge.tasks.signatures import payload_parameter, read_signature, resolve_annotation

EMPTY_PAYLOADS = (b"null", b"")
"""The payload to store if a producer gives none."""


class Codec(ABC):
    """The payload type of one task. The constructor raises TypeError for a signature that cannot be called."""

    takes_payload: bool
    needs_payload: bool
    """True if a parameter has no default."""

    def __init__(self, name: str, function: Callable[..., Any], search: Sequence[str]) -> None:
        self.signature = read_signature(function)
        self.schema = b""
        self.has_models = False
        self._name = name
        self._function = function
        self._search = search
        self._decode: Callable[[bytes], Any] | None = None

    @abstractmethod
    def handler(self) -> Handler:
        """Returns a callable that calls the function for a context and a decoded payload."""

    @abstractmethod
    def key_function(self, key: Callable[..., Any]) -> Callable[[Any], Any]:
        """Returns the option `key` as a function of the decoded payload. Raises TypeError."""

    @abstractmethod
    def default_payload(self) -> object:
        """Returns what to store if the caller gives no payload."""

    @abstractmethod
    def mismatch(self, error: BadPayload) -> BadInput:
        """Returns the error for a caller whose payload cannot be decoded."""

    @abstractmethod
    def _create_decoder(self) -> Callable[[bytes], Any]: ...

    def check_options(self, options: Container[str]) -> None:  # noqa: B027
        """Raises BadInput if a call without a payload has it among the options."""

    def check_received(self, sent: object, received: object) -> None:  # noqa: B027
        """Raises BadInput if the decoded payload has lost something of the caller's."""

    def prepare(self) -> Callable[[bytes], Any]:
        """Resolves the annotations once. Raises TaskError if a type does not exist or is not supported."""
        if self._decode is None:
            self._decode = self._create_decoder()
        return self._decode

    def decode(self, payload: bytes) -> Any:
        """Converts a stored payload. Raises BadPayload with the reason and the place in the JSON."""
        decode = self._decode or self.prepare()
        try:
            return decode(payload)
        except MemoryError:
            raise
        except Exception as error:  # validators of the payload's class can raise anything
            raise BadPayload(f"{type(error).__name__}: {error}") from error

    def without_unset_fields(self, payload: object, whole: bytes) -> bytes:
        """Leaves the unset fields of models out of `whole`, the encoded payload, if the task gets the same values."""
        self.prepare()
        if not self.has_models or isinstance(payload, bytes | bytearray | memoryview | msgspec.Raw):
            return whole
        shorter = payloads.drop_unset_fields(payload, whole)
        if shorter != whole:
            # The values differ where the annotation is not the model: Any, a dict or a base class.
            with suppress(BadPayload, TypeError, ValueError):
                received = payloads.encode_json(self.decode(shorter))
                if received == whole or received == payloads.encode_json(self.decode(whole)):
                    return shorter
        return whole

    def _resolve(self, annotation: Any, what: str) -> Any:
        """Returns the annotation as a type that JSON can be decoded to. `what` names it in a TaskError."""
        try:
            annotation = resolve_annotation(self._function, annotation)
        except Exception as error:
            raise TaskError(f"task '{self._name}': cannot resolve {what} {annotation!r}: {error}") from error
        try:
            payloads.decoder(annotation)
        except (TypeError, NameError) as error:
            raise TaskError(f"task '{self._name}': cannot decode JSON to {what}: {error}") from error
        return annotation

    def _describe(self, annotation: Any, *, has_other_fields: bool = False) -> None:
        """Sets `schema` and `has_models`, and checks the search fields."""
        self.schema = payloads.json_schema(annotation)
        self.has_models = annotation is not bytes and payloads.has_models(annotation)
        known = payloads.field_names(annotation) if self._search and not has_other_fields else None
        if known is not None and (unknown := [field for field in self._search if field not in known]):
            raise TaskError(
                f"task '{self._name}': search field '{unknown[0]}' is not in its payload, which has {', '.join(known)}"
            )


class PayloadCodec(Codec):
    """For a function that takes `(ctx)` or `(ctx, payload)`."""

    def __init__(self, name: str, function: Callable[..., Any], search: Sequence[str]) -> None:
        super().__init__(name, function, search)
        self._parameter = parameter = payload_parameter(self.signature)
        self.takes_payload = parameter is not None
        self.needs_payload = parameter is not None and parameter.default is inspect.Parameter.empty

    def handler(self) -> Handler:
        """See Codec."""
        function = self._function
        return function if self.takes_payload else lambda ctx, _payload: function(ctx)

    def key_function(self, key: Callable[..., Any]) -> Callable[[Any], Any]:
        """See Codec."""
        return key

    def check_options(self, options: Container[str]) -> None:
        """See Codec."""
        name = self._parameter.name if self._parameter else ""
        if name in options and name not in JobOptions.__annotations__ and name not in compat.JOB_OPTIONS:
            raise BadInput([FieldProblem(name, "is the payload: pass it by position")])

    def default_payload(self) -> object:
        """Returns the parameter's default, because a stored null is a value if the annotation allows None."""
        if self._parameter is None or self.needs_payload:
            return None
        with suppress(BadInput, BadPayload):
            self.decode(encode_payload(self._parameter.default))
            return self._parameter.default
        return None

    def mismatch(self, error: BadPayload) -> BadInput:
        """See Codec."""
        return BadInput([FieldProblem("payload", f"does not match task '{self._name}': {error.__cause__}")])

    def _create_decoder(self) -> Callable[[bytes], Any]:
        if self._parameter is None:
            return lambda _payload: None
        annotation = self._resolve(self._parameter.annotation, "its payload annotation")
        self._describe(annotation)
        decode, default = payloads.decoder(annotation), self._parameter.default

        def decode_or_default(payload: bytes) -> Any:
            try:
                return decode(payload)
            except Exception:
                if payload in EMPTY_PAYLOADS:
                    return default
                raise

        return decode if self.needs_payload else decode_or_default
