"""Counts the fields of a large message before it is parsed, which can take 90 times its size."""

from collections.abc import Iterator

from leaseforge.model.errors import BadInput, FieldProblem
from leaseforge.model.limits import MAX_BULK, MAX_TAGS

_SMALL_BYTES = 64 * 1024
_MAX_FIELDS = 100
"""Room for the fields and tags of one job, and for fields of newer clients."""
_TASKS_FIELD = 1
_VARINT, _LENGTH = 0, 2
_FIXED_BYTES = {1: 8, 5: 4}


def check_field_limits(method: str, content: bytes) -> None:
    """Raises BadInput for too many jobs or tags, and for a large message that is malformed."""
    if len(content) <= _SMALL_BYTES:
        return
    if method != "EnqueueTasks":
        _check_job(memoryview(content), "")
        return
    for index, (number, value) in enumerate(_read_fields(memoryview(content))):
        if index >= MAX_BULK + _MAX_FIELDS:
            raise BadInput([FieldProblem("tasks", f"must have 1 to {MAX_BULK:,} items")])
        if number == _TASKS_FIELD and len(value) > 2 * _MAX_FIELDS:  # a field has at least two bytes
            _check_job(value, f"tasks[{index}]")


def _check_job(content: memoryview, name: str) -> None:
    for index, _ in enumerate(_read_fields(content)):
        if index >= _MAX_FIELDS:
            raise BadInput([FieldProblem(name, f"must have at most {MAX_TAGS} tags and {_MAX_FIELDS} fields")])


def _read_fields(content: memoryview) -> Iterator[tuple[int, memoryview]]:
    """Yields number and bytes of each field in the wire format of Protocol Buffers. Varints have no bytes."""
    position = 0
    while position < len(content):
        key, position = _read_varint(content, position)
        kind, size = key & 7, 0
        if kind == _LENGTH:
            size, position = _read_varint(content, position)
        elif kind == _VARINT:
            _, position = _read_varint(content, position)
        elif (size := _FIXED_BYTES.get(kind, 0)) == 0:
            raise _malformed()
        yield key >> 3, content[position : position + size]
        position += size


def _read_varint(content: memoryview, start: int) -> tuple[int, int]:
    value = 0
    for index, byte in enumerate(content[start : start + 10]):
        value |= (byte & 0x7F) << 7 * index
        if byte < 0x80:
            return value, start + index + 1
    raise _malformed()


def _malformed() -> BadInput:
    return BadInput([FieldProblem("", "use the message types of queue.proto: the message is malformed")])
