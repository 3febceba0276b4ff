"""Stores the arguments of an ordinary function as one JSON object, by name."""

import inspect
from collections.abc import Callable, Sequence
from inspect import Parameter
from types import GenericAlias
from typing import Any, Optional

import msgspec
from msgspec import UNSET

from leaseforge.model import payloads
from leaseforge.model.errors import BadInput, FieldProblem
from leaseforge.model.job_request import JobOptions
from leaseforge.model.redaction import is_secret, redacted_text
from leaseforge.tasks.codec import EMPTY_PAYLOADS, Codec
from leaseforge.tasks.errors import BadPayload, TaskError
from leaseforge.tasks.middleware import Handler
from leaseforge.tasks.signatures import POSITIONAL, has_context_annotation

Arguments = dict[str, Any]
_BY_KEYWORD = (Parameter.POSITIONAL_OR_KEYWORD, Parameter.KEYWORD_ONLY)
_OPTIONS = (*JobOptions.__annotations__, "countdown", "eta")
"""With the two of Celery that callers pass most often."""
_SIMPLE = frozenset({str, int, float, bool})
_split_object = msgspec.json.Decoder(dict[str, msgspec.Raw]).decode


class ArgumentsCodec(Codec):
    """For a function without a context. Its decoded payload is a dictionary of arguments.

    `*args` is a list under its own name. Each of `**kwargs` is a field of the object. Arguments that the caller leaves
    out are not stored, so the defaults of the worker's code apply.
    """

    def __init__(self, name: str, function: Callable[..., Any], search: Sequence[str]) -> None:
        super().__init__(name, function, search)
        parameters = self.signature.parameters.values()
        self._named = {p.name: p for p in parameters if p.kind is not p.VAR_KEYWORD}
        self._positional = [p.name for p in parameters if p.kind in POSITIONAL]
        self._no_keywords = {p.name for p in parameters if p.kind in (p.POSITIONAL_ONLY, p.VAR_POSITIONAL)}
        self._defaults = {p.name: p.default for p in parameters if p.default is not p.empty}
        self._var_args = next((p.name for p in parameters if p.kind is p.VAR_POSITIONAL), None)
        self._var_kwargs = next((p for p in parameters if p.kind is p.VAR_KEYWORD), None)
        self._unsupported: dict[str, TaskError] = {}
        self.takes_payload = bool(parameters)
        self.needs_payload = bool(self._named.keys() - self._defaults.keys() - {self._var_args})

    def bind(self, args: tuple[Any, ...], kwargs: Arguments) -> Arguments:
        """Returns the arguments of a call by name. Raises BadInput; `decode` finds missing and unknown ones."""
        arguments = dict(zip(self._positional, args, strict=False))
        count = len(self._positional)
        if len(args) > count:
            if self._var_args is None:
                raise self._bad_call(f"it takes {count} by position, not {len(args)}")
            arguments[self._var_args] = args[count:]
        for name, value in kwargs.items():
            if name in self._no_keywords:
                raise self._bad_call(f"`{name}` can be passed by position only")
            if name in arguments:
                raise self._bad_call(f"`{name}` is given twice")
            arguments[name] = value
        return arguments

    def handler(self) -> Handler:
        """Passes required arguments by position and the others by keyword, as most callers of a decorator do."""
        function, defaults, var_args, positional = self._function, self._defaults, self._var_args, self._positional
        usual = [name for name in positional if name not in defaults or name in self._no_keywords]

        def call(_ctx: object, arguments: Arguments) -> Any:
            kwargs = arguments.copy()
            more = kwargs.pop(var_args, ()) if var_args else ()
            args = [kwargs.pop(name) if name in kwargs else defaults[name] for name in (positional if more else usual)]
            return function(*args, *more, **kwargs)

        return call

    def key_function(self, key: Callable[..., Any]) -> Callable[[Any], Any]:
        """The parameters of `key` name the arguments that it gets."""
        try:
            parameters = inspect.signature(key).parameters.values()
        except ValueError:
            parameters = None
        example = next(iter(self._named), "name")
        if not parameters or any(p.name not in self._named or p.kind not in _BY_KEYWORD for p in parameters):
            raise TypeError(
                f"has a key function with other parameters than its own: write key=lambda {example}: {example}"
            )
        names, defaults = [p.name for p in parameters], self._defaults

        def call(arguments: Arguments) -> Any:
            for name in names:  # nothing has checked the arguments of a Django task
                if name not in arguments and name not in defaults and name != self._var_args:
                    raise self._bad_call(f"`{name}` is missing")
            return key(**{name: arguments.get(name, defaults.get(name, ())) for name in names})

        return call

    def check_received(self, sent: object, received: object) -> None:
        """Raises BadInput if bytes would arrive as base64 text, because no annotation decodes them."""
        if _turns_bytes_into_text(sent, received):
            raise self._bad_call("bytes would arrive as text. Annotate them, as in `bytes` or `dict[str, bytes]`")

    def default_payload(self) -> Arguments:
        """See Codec."""
        return {}

    def mismatch(self, error: BadPayload) -> BadInput:
        """See Codec."""
        reason = str(error.__cause__)
        if reason.startswith("Expected `object`") and " - at " not in reason:
            reason = "pass them to its method job(...) or enqueue(...), or as a dictionary"
        if any(reason.endswith(f"unknown field `{option}`") for option in _OPTIONS):
            reason += ". Pass job options to using()"
        for name, problem in self._unsupported.items():
            if f"unknown field `{name}`" in reason:
                return BadInput([FieldProblem("arguments", f"cannot include `{name}`: {problem}")])
        return self._bad_call(reason)

    def _bad_call(self, reason: str) -> BadInput:
        # Names only, because a default can be a secret.
        names = ", ".join(self.signature.parameters)
        return BadInput([FieldProblem("arguments", f"do not match {self._name}({names}): {reason}")])

    def _create_decoder(self) -> Callable[[bytes], Arguments]:
        fields = [field for parameter in self._named.values() if (field := self._field(parameter))]
        is_open = self._var_kwargs is not None
        struct = msgspec.defstruct("Arguments", fields, kw_only=True, forbid_unknown_fields=not is_open)
        self._describe(struct, has_other_fields=is_open)
        decode_struct = payloads.decoder(struct)

        def decode(payload: bytes) -> Arguments:
            values = msgspec.structs.asdict(decode_struct(b"{}" if payload in EMPTY_PAYLOADS else payload))
            return {name: value for name, value in values.items() if value is not UNSET}

        return decode if self._var_kwargs is None else self._with_other_fields(decode, self._var_kwargs)

    def _field(self, parameter: Parameter) -> tuple[str, Any, Any] | None:
        """Returns the name, type and default of a field. An optional parameter that JSON cannot fill gets none."""
        name, default = parameter.name, parameter.default
        try:
            annotation = self._resolve(parameter.annotation, f"the annotation of `{name}`")
        except TaskError as error:
            if default is Parameter.empty and has_context_annotation(parameter):
                raise TaskError(f"{error}. For the job's context, remove `{name}` and call current_context()") from None
            if default is Parameter.empty:
                raise
            self._unsupported[name] = error
            return None
        if parameter.kind is Parameter.VAR_POSITIONAL:
            return name, GenericAlias(list, annotation), UNSET
        if default is Parameter.empty:
            return name, annotation, msgspec.NODEFAULT
        if default is None and annotation is not Any:
            annotation = Optional[annotation]  # noqa: UP045 - `|` does not work on every annotation
        return name, annotation, default if _is_shown_in_forms(name, default) else UNSET  # Python fills in the others

    def _with_other_fields(
        self, decode: Callable[[bytes], Arguments], parameter: Parameter
    ) -> Callable[[bytes], Arguments]:
        """Returns a decoder that also returns the fields for `**kwargs`."""
        decode_value = payloads.decoder(
            GenericAlias(dict, (str, self._resolve(parameter.annotation, f"the annotation of `{parameter.name}`")))
        )

        def decode_all(payload: bytes) -> Arguments:
            arguments = decode(payload)
            fields = {} if payload in EMPTY_PAYLOADS else _split_object(payload)
            if unsupported := fields.keys() & self._unsupported:
                raise ValueError(f"Object contains unknown field `{min(unsupported)}`")
            others = {name: value for name, value in fields.items() if name not in self._named}
            return {**arguments, **decode_value(payloads.encode_json(others))}

        return decode_all


def _turns_bytes_into_text(sent: object, received: object) -> bool:
    pending = [(sent, received)]
    for before, after in pending:
        if type(after) is str:
            if isinstance(before, bytes | bytearray | memoryview):
                return True
        elif type(after) is dict and isinstance(before, dict):
            for name, value in before.items():
                if type(value) not in _SIMPLE:
                    pending.append((value, after.get(name, after.get(str(name)))))
        elif type(after) is list and isinstance(before, list | tuple):
            pending += zip(before, after, strict=False)
    return False


def _is_shown_in_forms(name: str, default: object) -> bool:
    """The schema is stored in Redis, so it gets only simple defaults that do not look like a secret."""
    is_simple = type(default) in _SIMPLE and redacted_text(str(default)) == str(default)
    return is_simple and not is_secret(name, default)
