"""An application, two workers and a server that keep working while a test changes the primary of their Redis."""

import threading
import time
from collections import Counter
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from itertools import pairwise
from pathlib import Path

from leaseforge import Client, JobNotFound, StoreUnavailable
from tests.faults.ledger import Ledger
from tests.support.leaseforge_processes import ADMIN, PASSWORD, start_api_server, start_worker
from tests.support.processes import StartProcess
from tests.support.waiting import eventually_sync

QUEUE = "flow"
LONG_JOBS = 6


class Installation:
    """`url` returns the Redis URL of a role. The workers have the default lease."""

    def __init__(self, url: Callable[[str], str], start: StartProcess, folder: Path) -> None:
        self._url = url
        self._ledger = Ledger(folder)
        self.workers = [
            start_worker(start, url("worker"), "tests.faults.tasks", "--queues", QUEUE, env=self._ledger.env)
            for _ in range(2)
        ]
        self.server = start_api_server(start, url("server"))
        self._accepted: list[str] = []
        self._times: dict[str, list[float]] = {"producer": [], "worker": [], "API": [], "console": []}
        self._is_stopping = threading.Event()
        self._ledger_size = 0

    @contextmanager
    def under_load(self) -> Iterator[None]:
        """Afterwards `lost`, `repeated` and `lost_leases` have the ids of such jobs."""
        with (
            Client(self._url("producer")) as self._client,
            self.server.client(self.server.login()) as self._api,
            self.server.client({"Sec-Fetch-Site": "same-origin"}) as self._browser,
            ThreadPoolExecutor(4) as pool,
        ):
            self._browser.post("/console/login", data={"username": ADMIN, "password": PASSWORD})
            long_jobs = [self._client.enqueue("wait_for_gate", queue=QUEUE).id for _ in range(LONG_JOBS)]
            eventually_sync(lambda: len(self._ledger.noted("start")) == LONG_JOBS)
            users = [
                pool.submit(self._repeat, "producer", self._enqueue, 0.01),
                pool.submit(self._repeat, "worker", self._has_run_a_job, 0.05),
                pool.submit(self._repeat, "API", self._post, 0.1),
                pool.submit(self._repeat, "console", self._open_page, 0.2),
            ]
            try:
                self.wait_for_work()
                yield
                self.wait_for_work()
                self._wait_for_renewal(long_jobs)
                self.server.login()
            finally:
                self._is_stopping.set()
                self._ledger.gate.touch()
                for user in users:
                    user.result()  # its error explains why a part has stalled
            self._count(long_jobs)

    def wait_for_work(self) -> None:
        """Waits until each part has succeeded a few more times."""
        goals = {part: len(times) + 5 for part, times in self._times.items()}

        def have_all_worked() -> bool:
            stalled = [part for part, times in self._times.items() if len(times) < goals[part]]
            assert not stalled, f"stalled: {stalled}"
            return True

        eventually_sync(have_all_worked, within_s=60)

    def describe(self) -> str:
        pauses = {part: max(end - start for start, end in pairwise(times)) for part, times in self._times.items()}
        return (
            f"longest pause: {', '.join(f'{part} {seconds:.1f} s' for part, seconds in pauses.items())}; "
            f"{len(self._accepted)} accepted, {len(self.lost)} lost, {len(self.repeated)} repeated, "
            f"{len(self.lost_leases)} of {LONG_JOBS} long jobs lost their lease"
        )

    def _repeat(self, part: str, has_worked: Callable[[], bool], every_s: float) -> None:
        while not self._is_stopping.wait(every_s):
            with suppress(StoreUnavailable):
                if has_worked():
                    self._times[part].append(time.monotonic())

    def _enqueue(self) -> bool:
        self._accepted.append(self._client.enqueue("work", {"ms": 10}, queue=QUEUE).id)
        return True

    def _has_run_a_job(self) -> bool:
        before, self._ledger_size = self._ledger_size, self._ledger.file.stat().st_size
        return self._ledger_size > before

    def _post(self) -> bool:
        response = self._api.post("/api/jobs", json={"type": "work", "payload": {"ms": 10}, "queue": QUEUE})
        if response.status_code != 503:
            self._accepted.append(response.raise_for_status().json()["id"])
        return response.is_success

    def _open_page(self) -> bool:
        status = self._browser.get(f"/console/queues/{QUEUE}").status_code
        assert status in (200, 503)
        return status == 200

    def _wait_for_renewal(self, ids: list[str]) -> None:
        before = {job_id: self._client.job(job_id).lease for job_id in ids}
        eventually_sync(lambda: all(self._client.job(each).lease != before[each] for each in ids), every_s=0.2)

    def _count(self, long_jobs: list[str]) -> None:
        self.lost = []
        for job_id in (*self._accepted, *long_jobs):
            try:
                assert self._client.wait(job_id, timeout=60).state == "completed"
            except JobNotFound:
                self.lost.append(job_id)
        starts = Counter(line.job for line in self._ledger.noted("start"))
        self.repeated = [job_id for job_id, count in starts.items() if count > 1]
        self.lost_leases = [job_id for job_id in long_jobs if self._client.job(job_id).attempts > 1]
        for process in (*self.workers, self.server.process):
            process.check_running()
            process.end()
