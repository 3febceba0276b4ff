"""Converts the payload of a task between JSON and the type that its function declares."""

import inspect
from collections.abc import Callable, Sequence
from contextlib import suppress
from typing import Any

import msgspec

from leaseforge.model import payloads
from leaseforge.tasks.errors import BadPayload, TaskError
from leaseforge.tasks.signatures import resolve_annotation


class PayloadCodec:
    """The payload type of one task. `parameter` is None for a task without a payload."""

    def __init__(
        self, name: str, function: Callable[..., Any], parameter: inspect.Parameter | None, search: Sequence[str]
    ) -> None:
        self.schema = b""
        self.has_models = False
        self._name = name
        self._function = function
        self._parameter = parameter
        self._search = search
        self._decode: Callable[[bytes], Any] = _discard_payload
        self._is_prepared = False

    def prepare(self) -> None:
        """Resolves the annotation. Raises TaskError if its type does not exist or is not supported."""
        if self._parameter is None or self._is_prepared:
            return
        annotation = self._parameter.annotation
        try:
            annotation = resolve_annotation(self._function, annotation)
        except Exception as error:
            raise TaskError(
                f"task '{self._name}': cannot resolve its payload annotation {annotation!r}: {error}"
            ) from error
        try:
            self._decode = payloads.decoder(annotation)
        except (TypeError, NameError) as error:
            raise TaskError(f"task '{self._name}': cannot decode JSON to its payload annotation: {error}") from error
        self.schema = payloads.json_schema(annotation)
        self.has_models = annotation is not bytes and payloads.has_models(annotation)
        known = payloads.field_names(annotation) if self._search else None
        if known is not None and (unknown := [field for field in self._search if field not in known]):
            raise TaskError(
                f"task '{self._name}': search field '{unknown[0]}' is not in its payload, which has {', '.join(known)}"
            )
        self._is_prepared = True

    def decode(self, payload: bytes) -> Any:
        """Converts a payload to the type of the annotation: `bytes` unchanged, anything else from JSON.

        Call `prepare` first. Raises BadPayload with the reason and the place in the JSON.
        """
        try:
            return self._decode(payload)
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


def _discard_payload(_payload: bytes) -> None:
    return None
