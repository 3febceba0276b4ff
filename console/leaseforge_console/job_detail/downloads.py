"""Payloads and results as files, with a media type that browsers do not execute."""

from dataclasses import dataclass

import msgspec

from leaseforge_console.formatting.payloads import mask_text
from leaseforge_console.job_detail.json_text import without_secrets
from leaseforge_control.masking import is_json

_JSON = ("json", "application/json")
_TEXT = ("txt", "text/plain; charset=utf-8")
_BYTES = ("bin", "application/octet-stream")


@dataclass(frozen=True, slots=True)
class JobFile:
    """A download. It never has the producer's media type."""

    content: bytes
    media_type: str
    name: str


def as_file(content: bytes, content_type: str, *, job_id: str, part: str, reveal: bool = False) -> JobFile:
    """The file of a job's payload or result (`part`). JSON without secrets is passed on byte for byte."""
    try:
        text = content.decode()
    except UnicodeDecodeError:
        return _file(content, _BYTES, job_id, part)
    if "\x00" in text:
        return _file(content, _BYTES, job_id, part)
    kind = _JSON if is_json(content_type) and _is_well_formed(content) else _TEXT
    if reveal:
        return _file(content, kind, job_id, part)
    masked = without_secrets(text, lambda _, secret: secret.masked) if kind is _JSON else mask_text(text)[0]
    return _file(masked.encode(), kind, job_id, part)


def _is_well_formed(content: bytes) -> bool:
    try:
        msgspec.json.decode(content, type=msgspec.Raw)
    except msgspec.DecodeError, RecursionError:
        return False
    return True


def _file(content: bytes, kind: tuple[str, str], job_id: str, part: str) -> JobFile:
    ending, media_type = kind
    return JobFile(content, media_type, f"job-{job_id}-{part}.{ending}")
