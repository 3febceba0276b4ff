"""Decodes the annotations that only Pydantic understands, such as `PositiveInt` or a union of models.

Pydantic is imported only for such an annotation.
"""

from collections.abc import Callable, Generator, Iterable, Iterator, Mapping, Sequence, Set
from contextlib import suppress
from dataclasses import fields, is_dataclass
from enum import Enum
from itertools import permutations
from types import GenericAlias, UnionType
from typing import Any, ClassVar, Literal, TypeAliasType, TypeVar, get_args, get_origin, get_type_hints, is_typeddict

import msgspec
import msgspec.inspect
lazy import pydantic
lazy import pydantic_core

from leaseforge.values.unions import list_members

_PACKAGES = frozenset({"pydantic", "pydantic_core", "annotated_types"})
_CONVERTING_SCHEMAS = ("function-", "json", "url", "multi-host-url")
_LIMIT_ERRORS = (
    *("greater_than", "less_than", "multiple_of", "finite_number", "too_", "string_too_", "string_pattern"),
    *("decimal_max", "decimal_whole", "timezone_", "uuid_version"),
    *("date_past", "date_future", "datetime_past", "datetime_future"),
)
"""The starts of Pydantic's names for a value that is outside a constraint."""
TEXT_CONVERSIONS = ("strip_whitespace", "to_lower", "to_upper")


class PydanticType(type):
    """Stands for `annotation` wherever msgspec needs a type. msgspec passes its values to `validate`."""

    annotation: Any
    adapter: pydantic.TypeAdapter[tuple[Any]]
    can_convert: bool
    """True if a validator outside its models may change a value."""
    only_checks: bool
    """True if only msgspec restores the value. Pydantic then checks its constraints."""

    def __instancecheck__(cls, _value: object) -> bool:
        """Msgspec checks the class of each value that a hook returns."""
        return True

    def validate(cls, body: bytes) -> Any:
        """Decodes JSON. Raises ValueError."""
        try:
            return cls.adapter.validate_json(b"[%b]" % body, by_name=True)[0]
        except pydantic.ValidationError as error:
            raise ValueError(describe_errors(error.errors(), skipped=1)) from None

    def check_limits(cls, body: bytes) -> None:
        """Raises ValueError for a value outside a constraint. Other errors come from the parts that it misreads."""
        problems = []
        with suppress(Exception):  # a `__post_init__` can raise anything for such a part
            try:
                cls.adapter.validate_json(b"[%b]" % body, by_name=True)
            except pydantic.ValidationError as error:
                problems = [each for each in error.errors() if each["type"].startswith(_LIMIT_ERRORS)]
        if problems:
            raise ValueError(describe_errors(problems, skipped=1))

    def json_schema(cls, *, by_alias: bool) -> dict[str, Any]:
        """Returns the JSON Schema of the annotation."""
        schema = cls.adapter.json_schema(by_alias=by_alias)
        return {**schema["prefixItems"][0], "$defs": schema.get("$defs", {})}

    def core_schema(cls) -> dict[str, Any]:
        """Returns Pydantic's core schema of the annotation, without the tuple around it."""
        outer: Any = cls.adapter.core_schema
        [inner] = outer.get("schema", outer)["items_schema"]
        return {"type": "definitions", "schema": inner, "definitions": outer.get("definitions", [])}

    def describe(cls) -> msgspec.inspect.Type | None:
        """Returns what msgspec knows about the annotation, or None."""
        with suppress(TypeError, NameError):
            return msgspec.inspect.type_info(cls.annotation)
        return None


def create_pydantic_type(annotation: Any) -> PydanticType:
    """Raises TypeError if Pydantic cannot decode the annotation, and NameError if a name in it does not exist."""
    for part in find_parts(annotation):
        if isinstance(part, msgspec.Meta):
            raise TypeError("Pydantic does not check `msgspec.Meta`")
        if part is Callable or part is type:
            raise TypeError("a function or a class is not JSON")
        if part is Iterable or part is Generator:
            raise TypeError("the value could be read only once")
        if get_origin(part) and _has_class_beside_dict(list_members(part)):
            raise TypeError("a dictionary would arrive as a class of its union, without its other keys")
    try:
        try:
            adapter = _create_adapter(annotation, "rust-regex")
        except pydantic_core.SchemaError:  # only Python's `re` understands a pattern with a look-ahead
            adapter = _create_adapter(annotation, "python-re")
    except ImportError as error:
        raise TypeError(str(error)) from None
    except pydantic_core.SchemaError as error:
        raise TypeError(str(error).rpartition("\n")[2].strip()) from None
    except pydantic.PydanticUserError as error:
        raise TypeError(error.message.partition(". ")[0]) from None
    can_convert, loss = _can_convert(adapter.core_schema), _find_loss(annotation)
    if loss and can_convert:
        raise TypeError(loss)
    members = {"annotation": annotation, "adapter": adapter, "can_convert": can_convert, "only_checks": bool(loss)}
    return PydanticType("PydanticType", (), members)


def _create_adapter(annotation: Any, regex_engine: Literal["rust-regex", "python-re"]) -> Any:
    # In a tuple, because the adapter of a class takes no configuration. Our encoder writes bytes as Base64.
    in_tuple: Any = GenericAlias(tuple, annotation)
    adapter: Any = pydantic.TypeAdapter(in_tuple, config={"val_json_bytes": "base64", "regex_engine": regex_engine})
    adapter.rebuild()
    return adapter


def _has_class_beside_dict(members: list[Any]) -> bool:
    """Compares the members of a union at any depth, as in `Model | dict` or `list[Model] | list[dict]`."""
    return any(_holds_class(one) and _takes_dict_in_place_of(one, other) for one, other in permutations(members, 2))


def _takes_dict_in_place_of(one: Any, other: Any) -> bool:
    if is_typeddict(one) and is_typeddict(other):  # each names the classes of its fields
        return False
    takes_any_item = other is tuple or (get_origin(other) is tuple and Any in get_args(other))
    return other in (object, Any) or (_is_array(one) == _is_array(other) and (takes_any_item or _holds_dict(other)))


def _holds_class(annotation: Any) -> bool:
    return any(map(_is_record, find_parts(annotation)))


def _holds_dict(annotation: Any) -> bool:
    return any(part is object or _is_kind_of(part, Mapping) for part in find_parts(annotation, skip=_is_record))


def _is_record(annotation: Any) -> bool:
    return isinstance(cls := get_origin(annotation) or annotation, type) and (is_model(cls) or is_dataclass(cls))


def _is_array(annotation: Any) -> bool:
    return _is_kind_of(annotation, Sequence) or _is_kind_of(annotation, Set)


def _is_kind_of(annotation: Any, base: type) -> bool:
    return isinstance(cls := get_origin(annotation) or annotation, type) and issubclass(cls, base)


def _find_loss(annotation: Any) -> str:
    return next(filter(None, map(_find_lost_type, find_parts(annotation))), "")


def _find_lost_type(part: Any) -> str:
    """Says why only msgspec restores this part of an annotation from our JSON. Returns '' if Pydantic does too."""
    cls = _class_of(part)
    if cls.__name__ == "SkipValidation" and is_from_pydantic(cls):
        return "Pydantic leaves plain JSON for `SkipValidation`"
    if part is not cls:  # a constraint, or an alias such as `list[int]`
        return ""
    if is_dataclass(cls) and not all(field.init for field in fields(cls)):
        return f"Pydantic resets the fields of {cls.__name__} that have `init=False`"
    is_encoded_by_msgspec = is_dataclass(cls) or issubclass(cls, Enum) or hasattr(cls, "__attrs_attrs__")
    if is_encoded_by_msgspec and hasattr(cls, "__get_pydantic_core_schema__"):
        return f"{cls.__name__} has its own format in Pydantic"
    # The configuration of a dataclass or a TypedDict replaces that of the adapter.
    if (config := getattr(cls, "__pydantic_config__", None)) is None:
        return ""
    if config.get("arbitrary_types_allowed"):
        return f"{cls.__name__} has `arbitrary_types_allowed`"
    if config.get("val_json_bytes") != "base64" and any(each is bytes for each in find_parts(cls)):
        return f"{cls.__name__} has bytes, but not `val_json_bytes='base64'` in its config"
    return ""


def _is_left_to_msgspec(part: Any) -> bool:
    if get_origin(part) is UnionType and Any in get_args(part):  # every value fits, and stays plain JSON
        return _holds_class(part)
    # The constructor of a Pydantic dataclass has checked its fields. Its validators must not get misread values.
    return is_from_pydantic(_class_of(part)) and bool(_find_loss(part))


def _class_of(part: Any) -> type:
    return part if isinstance(part, type) else type(part)


def _can_convert(schema: object) -> bool:
    """Reads Pydantic's core schema, in which each validator is a separate node."""
    if isinstance(schema, list | tuple):
        return any(map(_can_convert, schema))
    if not isinstance(schema, dict):
        return False
    if not isinstance(kind := schema.get("type"), str):  # the fields of a class
        return any(map(_can_convert, schema.values()))
    if kind.startswith(_CONVERTING_SCHEMAS) or any(map(schema.get, TEXT_CONVERSIONS)):
        return True
    parts = (part for name, part in schema.items() if name not in ("serialization", "metadata", "default"))
    return kind != "model" and any(map(_can_convert, parts))


def describe_errors(errors: Iterable[Any], *prefix: str, skipped: int = 0) -> str:
    """Returns the places and reasons of a ValidationError. Its own message quotes the input, which may be secret."""
    problems = ((".".join(map(str, (*prefix, *each["loc"][skipped:]))), each["msg"]) for each in errors)
    return "; ".join(f"{place}: {reason}" if place else reason for place, reason in problems)


def is_model(cls: type) -> bool:
    """Returns whether the class is a Pydantic model."""
    return hasattr(cls, "model_validate_json")


def is_from_pydantic(cls: type) -> bool:
    """Returns whether the class is a type, a constraint or a validator for Pydantic."""
    has_schema = hasattr(cls, "__get_pydantic_core_schema__") or hasattr(cls, "__pydantic_validator__")
    return has_schema or any(base.__module__.partition(".")[0] in _PACKAGES for base in cls.__mro__)


def has_pydantic_rules(annotation: Any) -> bool:
    """Returns whether the annotation has a part from Pydantic or annotated_types that needs Pydantic's adapter."""
    classes = map(_class_of, find_parts(annotation, skip=_is_left_to_msgspec))
    return any(is_from_pydantic(cls) and not is_model(cls) for cls in classes)


def find_parts(annotation: Any, skip: Callable[[Any], bool] = lambda _part: False) -> Iterator[Any]:
    """Yields the types and the metadata in an annotation, also in the fields of classes other than models."""
    pending, seen = [annotation], set()
    for part in pending:
        if id(part) not in seen and not skip(part):
            seen.add(id(part))
            yield part
            with suppress(NameError, TypeError):  # the decoder reports it
                pending += _read_children(part)


def _read_children(part: Any) -> list[Any]:
    if (origin := get_origin(part)) is not None:
        return [] if origin is Literal else [origin, *get_args(part)]
    if isinstance(part, TypeAliasType):
        return [part.__value__]
    if isinstance(part, TypeVar):
        return [part.__bound__]
    if not isinstance(part, type):
        return [part.__supertype__] if hasattr(part, "__supertype__") else []  # NewType
    markers = ("__struct_fields__", "__attrs_attrs__", "__required_keys__", "_fields")
    if is_dataclass(part) or any(hasattr(part, marker) for marker in markers):
        return [hint for hint in get_type_hints(part, include_extras=True).values() if get_origin(hint) is not ClassVar]
    return []
