"""An installation with one of everything, and a visitor who finds the way to each page and form by its links."""

import dataclasses
import re
from collections.abc import AsyncIterator
from dataclasses import dataclass, field
from datetime import UTC, datetime
from html.parser import HTMLParser
from typing import Any
from urllib.parse import parse_qsl, urlencode

import httpx
from msgspec.structs import replace

from leaseforge.core.transitions.actions.queues import pause_queue
from leaseforge.core.transitions.claim.exchange import exchange_call
from leaseforge.core.transitions.claim.leases import log_call, progress_call
from leaseforge.core.transitions.settle.settlements import Outcome
from leaseforge.core.transitions.steps.calls import save_step_call
from leaseforge.features.schedules.actions import save_schedule
from leaseforge.features.workers.crashes import record_crash
from leaseforge.features.workers.model import WorkerState
from leaseforge.features.workers.registration import register_worker
from leaseforge.model.schedule import Schedule
from leaseforge.model.states import ResultCode
from leaseforge.model.steps import StepError, StepKind, Wait
from leaseforge.model.trace_context import is_tracestate
from leaseforge.model.validation import new_job
from leaseforge.store.async_store import Store
from leaseforge.store.leader import elect_leader
from leaseforge_auth.access.permissions import Role
from leaseforge_auth.accounts.store import change_account, create_account
from leaseforge_control.alerts.model import AlertFilter, AlertRule
from leaseforge_control.alerts.store import change_rule
from leaseforge_control.incidents.model import Incident
from leaseforge_control.incidents.rules import SEE_WORKERS
from leaseforge_control.incidents.store import change_incident, sync_incidents
from tests.api.support import NUMBERS, RUN_ID, claim_next, settle, worker_report
from tests.console.browsing import Visitor
from tests.support.invalid_data import store_unchecked_job

MAX_PAGES = 400
MAX_JOBS = 16
"""The walk visits enough jobs to see every state, and one page of each other kind."""
_ID = re.compile(r"[0-9a-f]{8}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{12}")


@dataclass(frozen=True)
class Texts:
    """What producers and workers write, where they may."""

    type: str = "send_email"
    payload: Any = field(default_factory=lambda: {"to": "ada", "password": "of nobody"})
    result: bytes = b'{"sent": true}'
    progress: str = "half of it"
    log: str = "on the way"
    tracestate: str = "shop=1"
    tag: str = "eu"
    search: tuple[str, ...] = ()
    unique_key: str = "invoice"
    producer: str = "checkout"
    error_kind: str = "GatewayTimeout"
    error: str = "no answer"
    worker_id: str = "w/1"
    host: str = "node-1"
    version: str = "1.0"


async def furnish(store: Store, texts: Texts = Texts()) -> None:
    """Creates jobs in every state, a paused queue, schedules, users, incidents, and workers, one of them crashed."""
    await _add_incidents_and_alert_rule(store, texts)

    async def add(queue: str, number: int = 0, **fields: Any) -> None:
        job = store_unchecked_job(
            texts.payload,
            type=texts.type,
            queue=queue,
            tags=(texts.tag,) if texts.tag else (),
            search=texts.search,
            unique_key=f"{texts.unique_key}{queue}{number}"[:200],
            created_by=texts.producer,
            traceparent="00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01",
            tracestate=texts.tracestate if is_tracestate(texts.tracestate) else None,
            **fields,
        )
        await store.run(job)

    endings: list[tuple[str, dict[str, Any]]] = [
        ("dead", {"outcome": Outcome.FAIL, "max_attempts": 1}),
        ("retrying", {"outcome": Outcome.FAIL, "max_attempts": 9, "delay_ms": 3_600_000}),
        ("completed", {"outcome": Outcome.COMPLETE, "result": texts.result}),
        ("running", {}),
    ]
    for queue, settlement in endings:
        await add(queue)
        call = exchange_call(queue, run_id=RUN_ID, number=next(NUMBERS), lease_ms=600_000, want=1)
        [claimed] = (await store.run(call)).claimed
        progress = progress_call(queue, claimed.id, claimed.token, percent=50, note=texts.progress)
        lines = log_call(queue, claimed.id, claimed.token, first=1, lines=[texts.log, texts.log])
        assert await store.run(progress) is ResultCode.OK
        assert await store.run(lines) is ResultCode.OK
        if queue in ("dead", "completed"):
            step = texts.result if queue == "completed" else StepError(texts.error_kind, texts.error)
            await store.run(save_step_call(queue, claimed.id, claimed.token, "charge", step, duration_ms=5))
        if settlement:
            outcome = settlement.pop("outcome")
            failure = {"error_kind": texts.error_kind, "error_message": texts.error, "traceback": texts.error}
            await settle(store, claimed, outcome, **(failure if outcome is Outcome.FAIL else {}), **settlement)
    for kind in (StepKind.APPROVAL, StepKind.SIGNAL):
        await add(kind.value)
        wait = Wait(kind, texts.tag or "check", 3_600_000, question=texts.log)
        await settle(store, await claim_next(store, kind.value), Outcome.SUSPEND, wait=wait)
    for number in range(2):
        await add("ready", number)
        await add("scheduled", number, delay_ms=3_600_000)
    await add("swept")
    await add("held")
    await store.run(pause_queue("held"))
    for name in ("daily", "reports/weekly"):
        await store.run(save_schedule(name, new_job("echo", texts.payload, queue="ready"), Schedule(cron="0 3 29 2 *")))
    for pid, state in enumerate((WorkerState.RUNNING, WorkerState.QUIET, WorkerState.RUNNING), start=1):
        report = replace(
            worker_report(f"{texts.worker_id}{pid}"),
            pid=pid,
            host=texts.host,
            queues=("ready", "held"),
            version=texts.version,
            types=(texts.type,),
            state=state,
            ttl_ms=3_600_000,
        )
        await store.run(register_worker(report))
    await store.run(record_crash(texts.host, 3, 137, texts.log))
    for name in ("dora", "dan"):
        await store.run(create_account(name, password_hash="x", roles=[Role.VIEWER], origin="api"))
    await store.run(change_account("dan", disabled=True))


async def _add_incidents_and_alert_rule(store: Store, texts: Texts) -> None:
    # Without the leader's role, the server changes neither of them during a test.
    for loop in ("incidents", "alerts"):
        await store.run(elect_leader(loop, holder="tests", ttl_ms=3_600_000))
    found = [Incident("no_worker", texts.type, texts.host, SEE_WORKERS, queue=queue, count=2) for queue in ("a", "b")]
    muted, _ = await store.run(sync_incidents(found, datetime.now(UTC)))
    await store.run(change_incident(muted.id, lambda record: dataclasses.replace(record, muted_until_count=9)))
    await store.run(change_rule("on-call", lambda _: AlertRule("on-call", "Slack", b"", AlertFilter())))


@dataclass
class Form:
    """A form that posts, with what a browser would send if nothing were touched."""

    action: str
    page: str
    fields: dict[str, str] = field(default_factory=dict)
    blank: set[str] = field(default_factory=set)


class _Reader(HTMLParser):
    """The links and posting forms of a page."""

    def __init__(self, page: str) -> None:
        super().__init__()
        self.page = page
        self.links: list[str] = []
        self.forms: list[Form] = []
        self._form: Form | None = None
        self._get_forms: list[Form] = []
        self._select = self._area = ""

    def led_to(self) -> list[str]:
        """Addresses of links, and of GET forms."""
        return self.links + [f"{form.action}?{urlencode(form.fields)}" for form in self._get_forms]

    def handle_starttag(self, tag: str, attrs: list[tuple[str, str | None]]) -> None:
        at = {name: value or "" for name, value in attrs}
        if tag == "a" and at.get("href", "").startswith("/console"):
            self.links.append(at["href"].partition("#")[0])
        elif tag == "form":
            self._form = Form(at.get("action", ""), self.page)
            if at.get("method") == "post":
                self.forms.append(self._form)
            elif at.get("role") != "search":
                self._get_forms.append(self._form)
        elif self._form is None:
            return
        elif tag == "input" and at.get("name"):
            if at.get("type") in ("checkbox", "radio"):
                if "checked" in at or at["type"] == "radio":
                    self._form.fields.setdefault(at["name"], at.get("value", "on"))
            else:
                self._form.fields[at["name"]] = at.get("value", "")
                if not at.get("value") and at.get("type") != "hidden":
                    self._form.blank.add(at["name"])
        elif tag == "button" and at.get("formaction"):
            self.forms.append(Form(at["formaction"], self.page, dict(self._form.fields), set(self._form.blank)))
        elif tag == "button" and at.get("name"):
            self._form.fields.setdefault(at["name"], at.get("value", ""))
        elif tag == "select":
            self._select = at["name"]
        elif tag == "option" and self._select and ("selected" in at or self._select not in self._form.fields):
            self._form.fields[self._select] = at.get("value", "")
        elif tag == "textarea":
            self._area = at["name"]
            self._form.fields[self._area] = ""

    def handle_data(self, data: str) -> None:
        if self._area and self._form:
            self._form.fields[self._area] += data

    def handle_endtag(self, tag: str) -> None:
        if tag == "form":
            self._form = None
        elif tag == "select":
            self._select = ""
        elif tag == "textarea":
            self._area = ""


def read(page: str, text: str) -> tuple[list[str], list[Form]]:
    """The links and forms of a page."""
    reader = _Reader(page)
    reader.feed(text)
    return reader.led_to(), reader.forms


def shape(path: str) -> str:
    """The kind of a page: its URL without ids and parameter values. Of a search, only the state counts."""
    path, _, query = path.partition("?")
    params = dict(parse_qsl(query))
    if params:
        path = re.sub(r"/queues/[^/]+", "/queues/*", path)
    state = re.findall(r"state:\w+", params.get("q", ""))
    return " ".join(
        [re.sub(r"[0-9a-f]{16,}", "*", _ID.sub("*", path)), *sorted(params), *state, params.get("action", "")]
    )


async def walk(visitor: Visitor) -> AsyncIterator[tuple[str, httpx.Response]]:
    """Follows links from the overview, and yields each kind of page."""
    waiting = {"/console": None}
    seen = set(waiting)
    kinds: dict[str, int] = {}
    for _ in range(MAX_PAGES):
        if not waiting:
            return
        path = next(iter(waiting))
        del waiting[path]
        answer = await visitor.get(path)
        if answer.status_code == 303:
            continue
        yield path, answer
        links, _ = read(path, answer.text)
        for link in links:
            kind = shape(link)
            if (
                link not in seen
                and kinds.get(kind, 0) < (MAX_JOBS if kind.strip().endswith(("/jobs/*", "/operations/*")) else 1)
                and "/export/" not in link
            ):
                kinds[kind] = kinds.get(kind, 0) + 1
                waiting[link] = None
                seen.add(link)
    raise AssertionError(f"more than {MAX_PAGES} kinds of pages")
