"""Saves the data of a release as text, and loads it again.

A dump does not age. Loading gives each key the lifetime it had left, and moves all stored times forward, so that the
data seems a few minutes old. The audit trail keeps its times, because they are sealed.
"""

import json
import re
import time
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from functools import cached_property
from pathlib import Path
from typing import Any

import asyncpg
import pytest

from tests.support.raw_client import raw_client

FOLDER = Path(__file__).parent
AGE_S = 600
"""How old a loaded dump seems. Its leases and heartbeats have expired by then."""
_TIME_MS = re.compile(r"(?<![\w-])\d{13}(?![\w-])")
_PACKED_TIME_MS = re.compile("\xcf(\0\0\x01.{5})", re.DOTALL)
_BUCKET = re.compile(r"(.*:stats:(\d+):)(\d+)")


@dataclass(frozen=True)
class Release:
    """The folder of one release."""

    commit: str

    @cached_property
    def facts(self) -> dict[str, Any]:
        """What `tests.releases.recording` noted: version, layout, credentials and everything that must be readable."""
        return json.loads((FOLDER / self.commit / "readable.json").read_text())

    @cached_property
    def journal(self) -> dict[str, Any] | None:
        """The schema and the rows of each table. None if the release has no journal."""
        file = FOLDER / self.commit / "journal.json"
        return json.loads(file.read_text()) if file.exists() else None

    def load(self, url: str, *, shift_s: int | None = None) -> int:
        """Loads the dump into an empty database. Returns by how many seconds its times moved."""
        saved_at = self.facts["saved_at"]
        shift_s = int(time.time()) - AGE_S - saved_at if shift_s is None else shift_s
        with raw_client(url) as client, client.pipeline(transaction=False) as pipeline:
            for line in (FOLDER / self.commit / "redis.jsonl").read_text().splitlines():
                key, kind, ttl_ms, value = json.loads(line)
                if ":audit" not in key:
                    key, value = _move_times(key, value, saved_at, shift_s)
                _write_key(pipeline, key, kind, _map_strings(value, lambda text: text.encode("latin-1")))
                if ttl_ms > 0:
                    # A key that had seconds left must not expire in the middle of a test.
                    pipeline.pexpire(key, max(ttl_ms, AGE_S * 1000))
            pipeline.execute()
        return shift_s

    async def load_journal(self, dsn: str) -> None:
        """Creates the release's tables, with their rows, in an empty database."""
        connection = await asyncpg.connect(dsn)
        await connection.execute(self.journal["schema"])
        for table, rows in self.journal["rows"].items():
            insert = f"INSERT INTO {table} SELECT * FROM json_populate_recordset(NULL::{table}, $1)"
            await connection.execute(insert, json.dumps(rows))
        await connection.close()


RELEASES = sorted(
    (Release(file.parent.name) for file in FOLDER.glob("*/readable.json")), key=lambda release: release.facts["date"]
)
LATEST = RELEASES[-1]
"""The data of every release must open. Only the programs and processes of this one must keep working."""


def as_cases(releases: Iterable[Release]) -> list[Any]:
    """Returns a test case for each release."""
    return [pytest.param(release, id=release.commit) for release in releases]


def read_keys(url: str) -> list[list[Any]]:
    """Returns name, type, remaining lifetime in ms and value of each key. Bytes are Latin-1 text."""
    with raw_client(url) as client:
        found = [(key, client.type(key).decode()) for key in sorted(client.keys("*"))]
        entries = [[key, kind, client.pttl(key), _read_key(client, key, kind)] for key, kind in found if kind != "none"]
    return _map_strings(entries, lambda text: text.decode("latin-1") if isinstance(text, bytes) else text)


def _read_key(client: Any, key: bytes, kind: str) -> Any:
    match kind:
        case "string":
            return client.get(key)
        case "list":
            return client.lrange(key, 0, -1)
        case "set":
            return sorted(client.smembers(key))
        case "hash":
            return sorted(client.hgetall(key).items())
        case "zset":
            return client.zrange(key, 0, -1, withscores=True, score_cast_func=lambda score: _score(float(score)))
    entries = [(entry_id, list(fields.items())) for entry_id, fields in client.xrange(key)]
    return [client.xinfo_stream(key)["last-generated-id"], entries]


def _score(score: float) -> str:
    return str(int(score)) if score.is_integer() else str(score)


def _write_key(pipeline: Any, key: str, kind: str, value: Any) -> None:
    match kind:
        case "string":
            pipeline.set(key, value)
        case "list":
            pipeline.rpush(key, *value)
        case "set":
            pipeline.sadd(key, *value)
        case "hash":
            pipeline.hset(key, mapping=dict(value))
        case "zset":
            pipeline.zadd(key, dict(value))
        case "stream":
            last_id, entries = value
            for entry_id, fields in entries:
                pipeline.xadd(key, dict(fields), id=entry_id)
            if not entries:
                pipeline.xadd(key, {"": ""}, id=last_id, maxlen=0, approximate=False)


def _move_times(key: str, value: Any, saved_at: int, shift_s: int) -> tuple[str, Any]:
    """Moves Unix ms in values, scores and steps, and the numbers of statistics buckets."""

    def move_bucket(number: str, seconds: int) -> str:
        return str(int(number) + (saved_at + shift_s) // seconds - saved_at // seconds)

    def move(text: str) -> str:
        if text.startswith("hour:"):
            return f"hour:{move_bucket(text[5:], 3600)}"
        return _TIME_MS.sub(lambda match: str(int(match[0]) + shift_s * 1000), text)

    def move_packed(match: re.Match[str]) -> str:
        moved = int.from_bytes(match[1].encode("latin-1")) + shift_s * 1000
        return "\xcf" + moved.to_bytes(8).decode("latin-1")

    if key.endswith(":steps"):
        return key, _map_strings(value, lambda text: _PACKED_TIME_MS.sub(move_packed, text))
    if bucket := _BUCKET.fullmatch(key):
        return bucket[1] + move_bucket(bucket[3], int(bucket[2])), value
    if key.endswith(":meta"):
        value = [(field, move_bucket(text, 10) if field == "rolled" else text) for field, text in value]
    return key, _map_strings(value, move)


def _map_strings(value: Any, change: Callable[[Any], Any]) -> Any:
    if isinstance(value, str | bytes):
        return change(value)
    return [_map_strings(item, change) for item in value] if isinstance(value, Iterable) else value
