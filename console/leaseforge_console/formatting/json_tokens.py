"""Splits valid JSON text into tokens and prints them with one member a line. Numbers keep their digits."""

import re
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from typing import Literal

import msgspec

from leaseforge.common.redaction import item_name

_TOKEN = re.compile(r'"(?:[^"\\]++|\\.)*+"|[{}\[\],:]|[^\s{}\[\],:"]+')
_NEXT_BRACKET = re.compile(r'(?:[^"{}\[\]]++|"(?:[^"\\]++|\\.)*+")*+(.)')


@dataclass(frozen=True, slots=True)
class Token:
    """A JSON token. `name` is the key of its object member. An item of a list has its `item_name`."""

    kind: Literal["open", "close", "name", "value", "mark", "skipped"]
    text: str
    start: int
    end: int
    name: str = ""
    is_cut: bool = False


def tokens(text: str, *, should_skip: Callable[[str, int], bool] | None = None) -> Iterator[Token]:
    """Yields the tokens in order. Commas and colons have the kind `mark`.

    `should_skip` gets the name and the depth of each container. A skipped one is one token, with its first bracket.
    """
    in_object: list[bool] = []
    outer_names: list[str] = []
    name = previous = ""
    wants_name = False
    end = 0
    while found := _TOKEN.search(text, end):
        word, start, end = found[0], found.start(), found.end()
        if word in ("{", "[") and should_skip and should_skip(name, len(in_object)):
            end = _find_container_end(text, start)
            yield Token("skipped", word, start, end, name)
        elif word in ("{", "["):
            yield Token("open", word, start, end, name)
            in_object.append(word == "{")
            name = item_name(name, None)
            outer_names.append(name)
            wants_name = word == "{"
        elif word in ("}", "]"):
            in_object.pop()
            outer_names.pop()
            yield Token("close", word, start, end)
            wants_name = False
        elif word in (",", ":"):
            yield Token("mark", word, start, end)
            wants_name = word == "," and in_object[-1]
            if word == "," and not wants_name:
                name = item_name(outer_names[-1], previous[1:-1])
        elif wants_name:
            name = msgspec.json.decode(word, type=str)
            yield Token("name", word, start, end, name)
        else:
            yield Token("value", word, start, end, name)
        previous = word


def _find_container_end(text: str, start: int) -> int:
    depth = 0
    for found in _NEXT_BRACKET.finditer(text, start):
        depth += 1 if found[1] in "{[" else -1
        if not depth:
            return found.end()
    return len(text)


def print_lines(stream: Iterable[Token]) -> Iterator[str]:
    """Yields indented lines. It reads only as many tokens as the lines need."""
    line, depth = "", 0
    before: Token | None = None
    for token in stream:
        depth -= token.kind == "close"
        # An empty container stays on one line.
        if before is not None and (before.text == "," or (before.kind == "open") != (token.kind == "close")):
            yield line
            line = "  " * depth
        line += ": " if token.text == ":" else token.text
        depth += token.kind == "open"
        before = token
    yield line
