"""Reads JSON and secrets from arguments, files and standard input, in the encodings that editors and shells write."""

import codecs
import re
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from io import BufferedIOBase, IncrementalNewlineDecoder
from pathlib import Path
from typing import cast

import msgspec

from leaseforge.common.typed_text import NOT_TEXT, decode_text, detect_encoding, trim
from leaseforge.model import limits
from leaseforge.values.json_depth import MAX_JSON_DEPTH, describe_lone_surrogate, is_too_deep
from leaseforge_cli.exit_codes import CommandFailed, ExitCode

MAX_SECRET_LENGTH = 65_536
_CHUNK_BYTES = 65_536
_TOO_DEEP = f"is nested deeper than {MAX_JSON_DEPTH} levels"


@contextmanager
def open_input(name: str) -> Iterator[BufferedIOBase]:
    """Opens a file, or standard input for `-`. Raises CommandFailed."""
    if name == "-":
        yield cast("BufferedIOBase", sys.stdin.buffer)
        return
    try:
        file = Path(name).expanduser().open("rb")
    except OSError as error:
        raise CommandFailed(f"cannot read {name}: {error.strerror}", ExitCode.USAGE) from error
    with file:
        yield file


def read_payload(argument: str) -> bytes:
    """Like `read_json`, with the limits of one payload."""
    content = read_json(argument, noun="payload", max_bytes=limits.MAX_PAYLOAD_BYTES)
    if is_too_deep(content):
        raise CommandFailed(f"the payload {_TOO_DEEP}")
    return content


def read_json(argument: str, *, noun: str, max_bytes: int) -> bytes:
    """Returns JSON in UTF-8 from the argument itself, from `@FILE`, or from standard input for `-`.

    Stops reading soon after `max_bytes`. Raises CommandFailed.
    """
    size = f"{max_bytes // 2**10} KiB" if max_bytes % 2**20 else f"{max_bytes // 2**20} MiB"
    too_large = CommandFailed(f"the {noun} is larger than {size}")
    try:
        if argument == "-" or argument.startswith("@"):
            with open_input(argument.removeprefix("@")) as file:
                start = file.read(4)
                # UTF-16 has twice the bytes of UTF-8. Spaces around the JSON do not count.
                readable = max_bytes * (1 if detect_encoding(start) == "utf-8" else 2) + _CHUNK_BYTES
                raw = start + file.read(readable)
            if len(raw) > readable:
                raise too_large
            argument = decode_text(raw)
        content = trim(argument).encode()
    except ValueError as error:
        raise CommandFailed(f"the {noun} {NOT_TEXT}", ExitCode.USAGE) from error
    if len(content) > max_bytes:
        raise too_large
    try:
        msgspec.json.decode(content, type=msgspec.Raw)
    except RecursionError:
        raise CommandFailed(f"the {noun} {_TOO_DEEP}") from None
    except msgspec.DecodeError as error:
        raise CommandFailed(f"the {noun} {_describe(content, error)}", ExitCode.USAGE) from error
    return content


def _describe(content: bytes, error: msgspec.DecodeError) -> str:
    """Quotes the place of a syntax error, which the decoder gives only as a number."""
    if not content:
        return "is empty"
    if problem := describe_lone_surrogate(content):
        return problem
    position = re.search(r"\(byte (\d+)\)", str(error))
    near = content[int(position[1]) :][:20].decode(errors="ignore") if position else ""
    hint = '; replace typographic quotes with "' if "\u201c" in near else ""
    if not hint and content[:1].isalpha():
        hint = """; text needs double quotes, in a shell '"like this"'"""
    return f"is not JSON: {error}{f' at {near!r}' if near else ''}{hint}"


def read_lines(file: BufferedIOBase, *, max_length: int) -> Iterator[str]:
    """Yields the lines without their ends. Raises CommandFailed for a longer line or an unknown encoding."""
    chunk = file.read(4)
    decoder = IncrementalNewlineDecoder(codecs.getincrementaldecoder(detect_encoding(chunk))(), translate=True)
    rest, number = "", 1
    while True:
        try:
            *lines, rest = (rest + decoder.decode(chunk, final=not chunk)).split("\n")
        except UnicodeError as error:
            raise CommandFailed(f"the input {NOT_TEXT}", ExitCode.USAGE) from error
        yield from lines
        number += len(lines)
        if len(rest) > max_length:
            raise CommandFailed(f"line {number:,} is longer than {max_length:,} characters", ExitCode.USAGE)
        if not chunk:
            break
        chunk = file.read1(_CHUNK_BYTES)
    if rest:
        yield rest


def read_secret_line() -> str:
    """Returns the first line of standard input. It keeps spaces and a UTF-8 byte order mark. Raises CommandFailed."""
    with open_input("-") as file:
        return next(read_lines(file, max_length=MAX_SECRET_LENGTH), "")
