"""Filters and rows of the audit log."""

from collections.abc import Collection, Mapping
from dataclasses import dataclass, replace
from datetime import UTC, datetime, timedelta
from urllib.parse import urlencode

import msgspec

from leaseforge.common.text import truncate
from leaseforge.common.times import parse_local_time
from leaseforge.core.queries.restorable import DeletionPeriod
from leaseforge.model.errors import BadInput, FieldProblem
from leaseforge_auth.audit.entries import Entry, Result
from leaseforge_auth.audit.search import Filter, Found, Row
from leaseforge_console.audit.sentences import Sentence, describe, is_bulk_result
from leaseforge_console.formatting.filters import TIME_ZONE, day, duration, exact, from_ms, local
from leaseforge_console.web.undo import undo_fields

PAGE_SIZE = 50
KINDS = {
    "retried": "retrying",
    "deleted": "failed",
    "paused": "paused",
    "settings": "queues",
    "access": "users",
    "refused": "cancelled",
}
"""The tabs and their icons."""
PARAMETERS = ("q", "kind", "id", "user", "action", "target", "result", "since", "until")
_MAX_TEXT = 200
_CREDENTIALS = {"session": "Console session", "token": "Access token", "api_token": "API token"}


class AuditQuery:
    """The filters in the URL."""

    def __init__(self, parameters: Mapping[str, str]) -> None:
        self.values = {name: parameters.get(name, "").strip()[:_MAX_TEXT] for name in PARAMETERS}

    @property
    def has_all_steps(self) -> bool:
        """Whether to list every step of a bulk operation instead of one row per run."""
        return any(self.values[name] for name in ("id", "target", "action"))

    def path(self, page: str = "/audit", **changes: str | int) -> str:
        """The path with these filters, some of them changed."""
        query = urlencode({name: value for name, value in {**self.values, **changes}.items() if value})
        return f"{page}?{query}" if query else page

    def export_filter(self) -> Filter:
        """Selects all matching entries. Raises BadInput."""
        values = self.values
        for name, options in (("kind", list(KINDS)), ("result", [result.value for result in Result])):
            if values[name] and values[name] not in options:
                raise BadInput([FieldProblem(name, f"must be one of {', '.join(options)}")])
        since, until = self._time_ms("since"), self._time_ms("until")
        if since is not None and until is not None and since >= until:
            raise BadInput([FieldProblem("until", "must be after the start")])
        result = Result(values["result"]) if values["result"] else None
        return Filter(
            values["user"], values["action"], values["target"], result, since, until, values["id"], self._matches
        )

    def page_filter(self) -> Filter:
        """Like `export_filter`, without the entries for opening and closing a bulk dialog."""
        if self.has_all_steps:
            return self.export_filter()
        return replace(self.export_filter(), predicate=lambda entry: not _is_preview(entry) and self._matches(entry))

    def _matches(self, entry: Entry) -> bool:
        sentence = describe(entry)
        if self.values["kind"] not in ("", sentence.kind, entry.result):
            return False
        parts = (entry.user, sentence, entry.action, entry.target, entry.reason, entry.address, entry.token_name)
        text = " ".join(map(str, (*parts, *entry.detail.values()))).casefold()
        return all(word in text for word in self.values["q"].casefold().split())

    def _time_ms(self, name: str) -> int | None:
        if not self.values[name]:
            return None
        return round(parse_local_time(self.values[name], TIME_ZONE.get(), field=name).timestamp() * 1000)


@dataclass(frozen=True, slots=True)
class AuditRow:
    """One action. `deletion` is set if it deleted jobs in the last 24 hours."""

    entry: Entry
    sequence: int
    at: datetime
    day: str
    sentence: Sentence
    icon: str
    deletion: DeletionPeriod | None

    @property
    def user(self) -> str:
        """The caller. The provider may confirm a person who gets no account."""
        entry = self.entry
        confirmed = entry.detail.get("email") or entry.detail.get("name") if entry.action == "login.sso" else ""
        return entry.user or confirmed or "Someone"

    @property
    def undo_fields(self) -> dict[str, str]:
        """The form that restores the deleted jobs."""
        return undo_fields(self.deletion.operation) if self.deletion else {}

    def facts(self) -> list[tuple[str, str]]:
        """The details, as label and text."""
        entry = self.entry
        facts = {
            "Action": entry.action,
            "Target": entry.target,
            "Started": exact(self.at),
            "Duration": duration((entry.at_ms - entry.began_at_ms) / 1000) if entry.began_at_ms else "",
            "Roles": ", ".join(entry.roles),
            "Signed in with": _CREDENTIALS.get(entry.credential, entry.credential),
            "API token": f"{entry.token_name} ({entry.token_id})" if entry.token_id else "",
            "IP address": entry.address,
            "HTTP status": str(entry.status or ""),
            "Request id": entry.request_id,
            "Entry": f"{self.sequence:,}",
            "Data": msgspec.json.format(msgspec.json.encode(entry.detail), indent=0).decode() if entry.detail else "",
        }
        return [(label, text) for label, text in facts.items() if text]


@dataclass(frozen=True, slots=True)
class AuditPage:
    """One page of the log. `damaged` lists the entries that cannot be read, `restorable` the deletions to undo."""

    query: AuditQuery
    found: Found
    rows: list[AuditRow]
    damaged: list[int]
    is_first: bool
    errors: Mapping[str, str]
    kinds: tuple[str, ...] = tuple(KINDS)
    restorable: Collection[str] = ()


def audit_page(query: AuditQuery, found: Found, errors: Mapping[str, str], *, is_first: bool) -> AuditPage:
    """Builds the page. The result of a bulk run replaces the entry that started it."""
    now = datetime.now(UTC)
    rows = [_row(row, row.entry, now) for row in found.rows if row.entry]
    if not query.has_all_steps:
        finished = {_run_key(row.entry) for row in rows if is_bulk_result(row.entry)}
        rows = [row for row in rows if is_bulk_result(row.entry) or _run_key(row.entry) not in finished]
    rows.sort(key=lambda row: row.at, reverse=True)
    return AuditPage(query, found, rows, [row.sequence for row in found.rows if not row.entry], is_first, errors)


def _run_key(entry: Entry) -> tuple[str, ...]:
    return entry.action, entry.target, entry.user, str(entry.detail.get("run"))


def _is_preview(entry: Entry) -> bool:
    is_discard = entry.action == "bulk.abort" and entry.detail.get("run") == 0
    return entry.result is Result.OK and (entry.action == "bulk.create" or is_discard)


def _row(row: Row, entry: Entry, now: datetime) -> AuditRow:
    at = datetime.fromtimestamp((entry.began_at_ms or entry.at_ms) / 1000, UTC)
    days_ago = (local(now).date() - local(at).date()).days
    heading = {0: "Today", 1: "Yesterday"}.get(days_ago, f"{local(at):%a} {day(at, now)}")
    sentence = describe(entry)
    icon = KINDS.get(sentence.kind, "audit") if entry.result is Result.OK else KINDS.get(entry.result, "warn")
    deletion = None
    if entry.result is Result.OK and now - at < timedelta(days=1):
        is_deletion = is_bulk_result(entry) and entry.detail.get("action") == "delete"
        operation = entry.target if is_deletion else entry.detail.get("undo", "").removeprefix("operation:")
        deletion = DeletionPeriod(operation, at, from_ms(entry.at_ms)) if operation else None
    return AuditRow(
        entry, row.sequence, at, heading, replace(sentence, end=truncate(sentence.end, 600)), icon, deletion
    )
