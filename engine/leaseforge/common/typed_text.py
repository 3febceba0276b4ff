"""Reads text as people type, paste and save it."""

import json
import unicodedata

DASHES = str.maketrans(dict.fromkeys("\u2010\u2011\u2012\u2013\u2014\u2212", "-"))
"""For `str.translate`: replaces the dashes of word processors with a hyphen."""
QUOTES = {
    '"': '"',
    "'": "'",
    "\u201c": "\u201d",
    "\u201d": "\u201d",
    "\u201e": "\u201c\u201d",
    "\u2018": "\u2019",
    "\u201a": "\u2018\u2019",
    "\u00ab": "\u00bb",
    "\u00bb": "\u00ab",
}
"""Opening quotes, and the quotes that close them."""
NOT_TEXT = "is not UTF-8 or UTF-16 text: save it as UTF-8"


def trim(text: str) -> str:
    """Removes spaces, line ends, byte order marks and zero-width spaces from both ends."""
    return text.strip().strip("\ufeff\u200b").strip()


def unquote(text: str) -> str:
    """Trims a value and removes one pair of quotes around it. `"a" "b"` keeps its quotes."""
    text = trim(text)
    closing, inner = QUOTES.get(text[:1], ""), text[1:-1]
    return trim(inner) if len(text) > 1 and text[-1] in closing and text[-1] not in inner else text


def split_list(text: str) -> list[str]:
    """Splits at commas and line ends. Removes quotes around the list or its entries, and empty entries."""
    return [entry for part in unquote(text).replace("\n", ",").split(",") if (entry := unquote(part))]


def lower_scheme(url: str) -> str:
    """Turns `Https://` into `https://`."""
    scheme, separator, rest = url.partition("://")
    return scheme.lower() + separator + rest if separator else url


def unicode_forms(text: str) -> tuple[str, ...]:
    """Returns the text, and its spellings with composed and with decomposed accents if they differ."""
    return tuple(dict.fromkeys((text, unicodedata.normalize("NFC", text), unicodedata.normalize("NFD", text))))


def detect_encoding(start: bytes) -> str:
    """Returns the codec for a file that starts with these bytes."""
    return json.detect_encoding(start).removesuffix("-sig")


def decode_text(content: bytes) -> str:
    """Decodes UTF-8 or UTF-16. Raises ValueError for other encodings.

    The byte order mark of UTF-8 stays, because it can be part of a secret in use. `trim` removes it.
    """
    try:
        return content.decode(detect_encoding(content))
    except UnicodeDecodeError:
        raise ValueError(NOT_TEXT) from None
