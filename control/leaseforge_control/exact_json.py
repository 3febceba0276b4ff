"""Decodes JSON that is encoded again later, without rounding its numbers. For masking and for the command line."""

from contextlib import suppress
from decimal import Decimal
from typing import Any

import msgspec


def decode_exactly(content: bytes) -> Any:
    """Like `msgspec.json.decode`, but a number that a float cannot hold stays `msgspec.Raw`."""
    return _decoder.decode(content)


def _read_number(text: str) -> float | msgspec.Raw:
    number = float(text)
    with suppress(ArithmeticError):
        if Decimal(repr(number)) == Decimal(text):
            return number
    return msgspec.Raw(text)


_decoder = msgspec.json.Decoder(float_hook=_read_number)
