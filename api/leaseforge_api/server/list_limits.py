"""Checks the length of the lists and texts in a JSON body without building them.

The decoder checks `max_length` only after it has built a whole list, which takes up to 25 times the size of the body.
"""

import re
from functools import cache
from typing import Annotated, Any

import msgspec
from msgspec import inspect

from leaseforge.model.errors import BadInput, FieldProblem
from leaseforge.model.limits import MAX_PAYLOAD_BYTES, MAX_TAGS

_SMALL_BYTES = 64 * 1024
"""Smaller bodies are cheap to decode. Their errors are then reported together."""
_MAX_TEXT_BYTES = 2 * MAX_PAYLOAD_BYTES
"""Above the limit of every field, also of a payload in Base64. One emoji makes a decoded text four times as large."""
_CHECKED_BY_ENGINE = {"tags": MAX_TAGS}
_TEXT = Annotated[msgspec.Raw, "text"]
_TOO_LONG = re.compile(r"(must have at most .*) - at `\$\.(.*)`")


def check_list_limits(body: bytes, model: type) -> None:
    """Raises BadInput if a list or text in a large body is too long. Leaves all other errors to the decoder."""
    if len(body) <= _SMALL_BYTES:
        return
    try:
        _decoder(model).decode(body)
    except (msgspec.DecodeError, UnicodeDecodeError) as error:
        if found := _TOO_LONG.fullmatch(str(error)):
            raise BadInput([FieldProblem(found[2], found[1])]) from None


@cache
def _decoder(model: type) -> msgspec.json.Decoder[Any]:
    return msgspec.json.Decoder(_outline(inspect.type_info(model)))


def _outline(info: inspect.Type, name: str = "") -> Any:
    """Returns a type that skips everything except texts and lists with a limit, or Raw if there are none."""
    match info:
        case inspect.Metadata():
            return _outline(info.type, name)
        case inspect.UnionType():
            outlines = (_outline(member, name) for member in info.types)
            return next((outline for outline in outlines if outline is not msgspec.Raw), msgspec.Raw)
        case inspect.StructType():
            members = ((field.encode_name, _outline(field.type, field.name)) for field in info.fields)
            if fields := [(member, outline, None) for member, outline in members if outline is not msgspec.Raw]:
                return _struct_outline(fields) | None
        case inspect.StrType():
            return _TEXT
        case inspect.CollectionType() if limit := info.max_length or _CHECKED_BY_ENGINE.get(name):
            return _list_outline(_outline(info.item_type), limit) | None
    return msgspec.Raw


def _struct_outline(fields: list[tuple[str, Any, None]]) -> Any:
    texts = [name for name, outline, _ in fields if outline is _TEXT]

    def refuse_long_texts(members: Any) -> None:
        for name in texts:
            if len(getattr(members, name) or b"") > _MAX_TEXT_BYTES:
                raise ValueError(f"must have at most {_MAX_TEXT_BYTES:,} bytes in {name}")

    return msgspec.defstruct("Outline", fields, namespace={"__post_init__": refuse_long_texts})


def _list_outline(item: Any, limit: int) -> Any:
    """Returns a struct with one field for each allowed item, and one more. The decoder skips all further items."""

    def refuse_excess(items: Any) -> None:
        if items.excess is not None:
            raise ValueError(f"must have at most {limit:,} items")

    fields = [*((f"item{index}", item, None) for index in range(limit)), ("excess", msgspec.Raw, None)]
    return msgspec.defstruct("Items", fields, array_like=True, namespace={"__post_init__": refuse_excess})
