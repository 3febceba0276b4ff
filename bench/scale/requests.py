"""Measures the lists of the API and the pages of the console in a large installation."""

import re
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import closing
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from typing import Any
from urllib.parse import urlencode

import httpx

from bench.harness.measuring import Meter, percentile
from bench.harness.server import Bench
from bench.scale.population import Population, job_id
from tests.support.leaseforge_processes import ADMIN, PASSWORD, ServerProcess

REPEATS = 25
LIMIT = 100
_CSRF = re.compile(r'name="_csrf" value="([0-9a-f]+)"')


@dataclass(frozen=True, slots=True)
class Row:
    """One address. `first` are the times of the first page and `all` those of all pages, in ms: p50, p95, max.

    `all` is measured before `first`, so it includes filling caches. `server_ms` and `redis_ms` are the mean CPU time of
    a request, with the server's background work.
    """

    path: str
    pages: int
    items: int
    kib: float
    server_ms: float
    redis_ms: float
    first: Sequence[float]
    all: Sequence[float]

    def __str__(self) -> str:
        times = "".join(f"{ms:8.1f}" for ms in (self.server_ms, self.redis_ms, *self.first, *self.all))
        return f"{self.path[:64]:64}{self.pages:6}{self.items:8}{self.kib:8.1f}{times}"


HEADING = (
    f"{'p50, p95, max in ms':64}{'pages':>6}{'items':>8}{'KiB':>8}{'server':>8}{'Redis':>8}"
    f"{'first page':>24}{'all pages':>24}"
)


def api_client(server: ServerProcess) -> httpx.Client:
    """Returns a client that is logged in to the API."""
    return server.client(server.login())


def console_client(server: ServerProcess) -> httpx.Client:
    """Returns a client that is logged in to the console."""
    client = server.client({"Accept": "text/html"})
    token = _CSRF.search(client.get("/console/login").text)
    form = {"username": ADMIN, "password": PASSWORD} | ({"_csrf": token[1]} if token else {})
    answer = client.post("/console/login", data=form, headers={"Sec-Fetch-Site": "same-origin"})
    assert answer.status_code == 303, answer.text[:500]
    return client


def api_paths(client: httpx.Client, population: Population) -> Iterator[str]:
    """Returns each list, with each filter alone and with some combinations."""
    queue = population.names()[population.queues // 2]
    now = datetime.now(UTC)
    hours = [(now - timedelta(hours=passed)).isoformat().replace("+00:00", "Z") for passed in (0, 10, 19)]
    groups = client.get("/api/dlq/groups", params={"queue": queue, "limit": 1}).json()["items"]
    lists: list[tuple[str, Mapping[str, Any]]] = [
        ("jobs", {}),
        *(("jobs", {"state": state}) for state in population.shares),
        ("jobs", {"state": "running"}),
        ("jobs", {"queue": queue}),
        ("jobs", {"queue": queue, "state": "completed"}),
        ("jobs", {"type": "type-7"}),
        ("jobs", {"type": "rare"}),
        ("jobs", {"type": "none"}),
        ("jobs", {"tag": "tenant-7"}),
        ("jobs", {"tag": "none"}),
        ("jobs", {"created_by": "service-1"}),
        ("jobs", {"priority_from": 3}),
        ("jobs", {"priority_to": 0, "state": "ready"}),
        ("jobs", {"priority_from": 4, "state": "completed"}),
        ("jobs", {"created_since": hours[1], "created_until": hours[0]}),
        ("jobs", {"finished_since": hours[2], "finished_until": hours[1]}),
        ("jobs", {"error": "not found"}),
        ("jobs", {"error": "moon"}),
        ("jobs", {"error": "nowhere"}),
        ("jobs", {"type": "rare", "queue": queue, "state": "dead", "error": "moon"}),
        *(("jobs", {"group": group["key"]}) for group in groups),
        *((f"queues/{queue}/jobs", {"state": state}) for state in population.shares),
        ("dlq", {}),
        ("dlq", {"queue": queue}),
        *(("dlq", {"queue": queue, "group": group["key"]}) for group in groups),
        ("dlq", {"type": "rare"}),
        ("dlq", {"tag": "tenant-7"}),
        ("dlq", {"error": "moon"}),
        ("dlq", {"finished_since": hours[2]}),
        ("dlq/groups", {}),
        ("dlq/groups", {"queue": queue}),
        ("delayed", {}),
        ("delayed", {"queue": queue}),
        ("delayed", {"type": "rare"}),
        ("delayed", {"tag": "tenant-7"}),
        ("delayed", {"priority_from": 4}),
        ("delayed", {"created_since": hours[1]}),
        ("queues", {}),
        ("workers", {}),
        ("bulk", {}),
        ("audit", {}),
        ("audit", {"action": "queue"}),
    ]
    for path, query in lists:
        yield f"/api/{path}?{urlencode({**query, 'limit': LIMIT})}"
    yield "/api/system/stats"
    yield f"/api/queues/{queue}"


def console_paths(_client: httpx.Client, population: Population) -> Iterator[str]:
    """Returns each page whose content grows with the installation."""
    number = population.queues // 2
    queue, job = population.names()[number], job_id(7, queue=number)
    searches = ("state:failed", "type:rare", "tag:tenant-7", "4711", "error:moon", f"queue:{queue}")
    paths = (
        *("", "/queues", f"/queues/{queue}", "/jobs", f"/jobs/{job}", "/failed", f"/failed?q=queue:{queue}"),
        *("/workers", f"/workers/host-{population.workers // 2:03}", "/metrics", "/system", "/incidents"),
        *("/leases", "/delayed", "/waits"),
        *("/schedules", "/operations", "/audit", "/users", "/tokens", "/jobs/new", f"/search?q={queue[:-1]}"),
        *(f"/jobs?q={search}" for search in searches),
    )
    return (f"/console{path}" for path in paths)


@dataclass(frozen=True, slots=True)
class Target:
    """Addresses to measure, and how to log in for them."""

    log_in: Callable[[ServerProcess], httpx.Client]
    paths: Callable[[httpx.Client, Population], Iterator[str]]


API = Target(api_client, api_paths)
CONSOLE = Target(console_client, console_paths)


def measure(
    bench: Bench,
    server: ServerProcess,
    target: Target,
    population: Population,
    *,
    only: Sequence[str] = (),
    pages: int = 1000,
    repeats: int = REPEATS,
) -> list[Row]:
    """Requests each address several times and follows lists for up to `pages` pages. Prints a row for each."""
    rows = []
    print(HEADING, flush=True)
    with closing(target.log_in(server)) as client:
        for path in target.paths(client, population):
            if only and not any(text in path for text in only):
                continue
            try:
                rows.append(_measure(client, path, pages, repeats, Meter(bench, [server.process.pid])))
            except httpx.HTTPError as error:
                print(f"{path}: {error}", flush=True)
                continue
            print(rows[-1], flush=True)
    return rows


def _measure(client: httpx.Client, path: str, pages: int, repeats: int, meter: Meter) -> Row:
    times: list[float] = []
    items, cursor = 0, ""
    while len(times) < pages:
        ms, answer = _get(client, path + cursor)
        times.append(ms)
        page = answer.json() if path.startswith("/api/") else {}
        items += len(page.get("items", ()))
        if not page.get("next"):
            break
        cursor = f"&cursor={page['next']}"
    first = [_get(client, path) for _ in range(repeats)]
    kib = len(first[0][1].content) / 1024
    used = meter.stop(len(times) + repeats)
    server_ms, redis_ms = used["python_us"] / 1000, used["redis_us"] / 1000
    return Row(path, len(times), items, kib, server_ms, redis_ms, _spread([ms for ms, _ in first]), _spread(times))


def _get(client: httpx.Client, path: str) -> tuple[float, httpx.Response]:
    started = time.perf_counter()
    answer = client.get(path)
    ms = (time.perf_counter() - started) * 1000
    return ms, answer.raise_for_status()


def _spread(times: Sequence[float]) -> list[float]:
    return [percentile(times, percent) for percent in (50, 95, 100)]
