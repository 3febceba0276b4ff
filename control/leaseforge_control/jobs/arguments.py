"""The arguments of jobs as lists show and search them. A payload is masked as a whole before it is cut or matched."""

import re
import unicodedata
from collections.abc import Sequence
from dataclasses import replace
from functools import lru_cache
from typing import Any

import msgspec

from leaseforge.common.typed_text import QUOTES, trim
from leaseforge.features.search.payloads import Payload, read_payloads
from leaseforge.model.errors import BadInput, FieldProblem
from leaseforge.model.jobs import Job
from leaseforge.store.call import Plan
from leaseforge.tasks.arguments import META_FIELD
from leaseforge_control.masking import is_json, masked_json, masked_text

MAX_LISTED_BYTES = 4 * 1024
MAX_TEXT = 256
"""Characters of a search."""
_SHOWN_CHARACTERS = 100
_CONTEXT = 40
_SEPARATOR = re.compile(r"[][{},]")
_DOUBLE_QUOTES = '"\u201c\u201d\u201e'
_WORD = re.compile(rf"[{_DOUBLE_QUOTES}]([^{_DOUBLE_QUOTES}]*)[{_DOUBLE_QUOTES}]|([^\s{_DOUBLE_QUOTES}]+)")
_PUNCTUATION = "{}[]," + "".join([*QUOTES, *QUOTES.values()])


def add_arguments(jobs: Sequence[Job]) -> Plan[list[Job]]:
    """Gives the jobs of a list their payloads, if these are small JSON and the job has no search fields."""
    wanted = [(job.queue, job.id) for job in jobs if not job.search and is_json(job.content_type)]
    payloads = yield from read_payloads(wanted, max_bytes=MAX_LISTED_BYTES)
    return [
        replace(job, payload=payload.content) if (payload := payloads.get((job.queue, job.id))) else job for job in jobs
    ]


def list_arguments(job: Job) -> tuple[tuple[str, str], ...]:
    """Returns the first masked arguments as names and values. Empty without small JSON.

    A payload that is no object is one value without a name.
    """
    if not job.payload or len(job.payload) > MAX_LISTED_BYTES or not is_json(job.content_type):
        return ()
    return _list_arguments(job.payload)


# A live page shows the same jobs every two seconds.
@lru_cache(maxsize=512)
def _list_arguments(content: bytes) -> tuple[tuple[str, str], ...]:
    try:
        arguments = _read_arguments(content)
    except ValueError:
        return ()
    if not isinstance(arguments, dict):
        arguments = {} if arguments in (None, []) else {"": arguments}
    pairs, room = [], _SHOWN_CHARACTERS
    for name, value in arguments.items():
        if room <= len(name) + 1:
            pairs.append((f"{name[: max(room, 0)]}…", ""))
            break
        text = _cut(_format_value(value), room - len(name) - 1)
        pairs.append((name, text))
        room -= len(f"{name} {text} · ")
    return tuple(pairs)


def _format_value(value: Any) -> str:
    return value if isinstance(value, str) and value else msgspec.json.encode(value).decode()


def _cut(text: str, limit: int) -> str:
    return text if len(text) <= limit else f"{text[: limit - 1]}…"


def _read_arguments(content: bytes) -> Any:
    arguments = masked_json(content)
    if isinstance(arguments, dict):
        arguments.pop(META_FIELD, None)
    return arguments


def parse_words(text: str) -> list[str]:
    """Splits a search into words and quoted phrases, as `find_words` takes them. Raises BadInput."""
    words = [phrase or word.strip(_PUNCTUATION) for phrase, word in _WORD.findall(trim(text))]
    if len(text) > MAX_TEXT or not any(words):
        raise BadInput([FieldProblem("arguments", f"must be text of 1 to {MAX_TEXT} characters")])
    return [_lower(_flatten(word.encode(errors="replace").decode())) for word in words if word]


def find_words(payload: Payload, words: Sequence[str]) -> str | None:
    """Returns the masked argument with the first word, or None unless the payload has all words."""
    text = _searchable_text(payload.content or b"", payload.content_type)
    lower = _lower(text)
    if any(_find_word(lower, word) < 0 for word in words):
        return None
    start = _find_word(lower, words[0])
    end = start + len(words[0])
    before = _SEPARATOR.split(text[max(start - _CONTEXT, 0) : start])[-1]
    after = _SEPARATOR.split(text[end : end + _CONTEXT])[0]
    return f"{'…' * (len(before) == _CONTEXT)}{before}{text[start:end]}{after}{'…' * (len(after) == _CONTEXT)}"


def _find_word(text: str, word: str) -> int:
    """Like `str.find`. `customer=7003` also finds `customer:7003`."""
    return start if (start := text.find(word)) >= 0 else text.find(word.replace("=", ":", 1))


def _lower(text: str) -> str:
    """Keeps the length, which `str.lower` changes for the dotted capital I."""
    return text.replace("\u0130", "i").lower()


def _searchable_text(content: bytes, content_type: str) -> str:
    if is_json(content_type):
        try:
            return _flatten(_read_arguments(content))
        except ValueError:
            pass
    return _flatten(masked_text(content, content_type))


def _flatten(value: Any) -> str:
    """Writes JSON without quotes, so that `customer:7003` finds a number and a string."""
    return unicodedata.normalize("NFC", msgspec.json.encode(value).decode().replace('\\"', "").replace('"', ""))
