"""Runs several worker processes under one parent. The parent runs no jobs."""

import asyncio
import signal
import socket
from collections import Counter
from collections.abc import Awaitable, Callable, Collection, Iterator, Sequence
from contextlib import suppress
from functools import partial

import structlog
from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily, Metric

from leaseforge.common.sockets import format_address
from leaseforge.features.workers.crashes import record_crash
from leaseforge.model.errors import FieldProblem, LeaseforgeError, SettingsError, StoreError
from leaseforge.observability import log_events
from leaseforge.observability.health_server import Health, HealthServer
from leaseforge.observability.heartbeats import LoopHeartbeats
from leaseforge.observability.logging import configure_logging
from leaseforge.observability.metrics import process_metrics, render_metrics
from leaseforge.store.async_store import connect
from leaseforge_worker.loops.watchdog import BLOCKED_S, TICK_S
from leaseforge_worker.processes.parent_link import NO_PREDECESSOR
from leaseforge_worker.processes.process import ProcessExit, ProcessState, WorkerProcess
from leaseforge_worker.processes.signals import SIGNALS, StopSignals
from leaseforge_worker.settings import WorkerSettings
from leaseforge_worker.worker import OK, RECYCLED, SLOTS_EXHAUSTED

log = structlog.get_logger()

MAX_FAILED_STARTS = 5
"""The parent gives up after this many failed starts in a row while no process works."""
EXIT_TIMEOUT_S = 10.0
"""A process that still runs this long after the drain time is killed."""
_RECORD_TIMEOUT_S = 2.0
_MAX_PORT = 65535

ProcessCommand = Callable[[int, int], Sequence[str]]
"""Returns the command line of a worker for its number (1 to N) and the descriptor of its ParentChannel."""


class ProcessesFailed(LeaseforgeError):
    """The worker processes cannot be kept running. `status` is the exit status of the last one that failed."""

    def __init__(self, message: str, status: int) -> None:
        self.status = status
        super().__init__(message)


def run_processes(settings: WorkerSettings, command: ProcessCommand, *, fatal_statuses: Collection[int]) -> int:
    """Runs `settings.processes` workers until they are asked to stop. Returns the highest of their exit statuses.

    `fatal_statuses` are exit statuses that a restart does not change, such as a wrong setting. If the first process
    ends with one of them, the parent ends too.

    The first SIGTERM or SIGINT drains all processes, a second one kills them. Raises AddressInUse, ProcessesFailed, and
    SettingsError if there are too few ports above that of `metrics_address`.
    """
    address = settings.metrics_address
    if address is not None and address[1] and address[1] + settings.processes > _MAX_PORT:
        message = f"the port must be at most {_MAX_PORT - settings.processes}: each process uses one of the next ports"
        raise SettingsError([FieldProblem("LEASEFORGE_METRICS_ADDR", message)])
    configure_logging(settings.log_level, format=settings.log_format)
    return asyncio.run(ProcessSupervisor(settings, command, fatal_statuses=fatal_statuses).run())


class ProcessSupervisor:
    """Starts, restarts and stops worker processes.

    The first process starts alone, so that an error in the settings is reported once. The others start when it claims
    jobs. A process that crashes is restarted after a growing delay. A process whose slots are exhausted is restarted
    at once. A process that exits with status 0 was stopped by an operator and is not restarted.

    A recycled process is replaced at once, and finishes its jobs as the predecessor of its replacement.
    """

    def __init__(self, settings: WorkerSettings, command: ProcessCommand, *, fatal_statuses: Collection[int]) -> None:
        self._settings = settings
        self._fatal_statuses = fatal_statuses
        self._stop = asyncio.Event()
        self._any_started = asyncio.Event()
        self._failed_starts = 0
        self._failure: ProcessesFailed | None = None
        self._statuses = [OK]
        self._signals = StopSignals()
        self._killed_status = OK
        self._command = command
        self._processes = [self._create_process(number) for number in range(1, settings.processes + 1)]
        self._predecessors: dict[int, WorkerProcess] = {}
        """The recycled processes that still run, by number."""
        self._replaced: dict[int, asyncio.Future[None]] = {}

    @property
    def _all_processes(self) -> list[WorkerProcess]:
        return [*self._processes, *self._predecessors.values()]

    async def run(self) -> int:
        """Runs all processes until they have exited. Returns the exit status."""
        loop = asyncio.get_running_loop()
        address = self._settings.metrics_address
        server = None
        if address is not None:
            token = self._settings.metrics_token
            server = HealthServer(address, health=self.health, metrics=self.metrics, metrics_token=token)
        for number in SIGNALS:
            loop.add_signal_handler(number, self._handle_signal, number)
        log.info(
            log_events.PROCESSES_STARTED,
            processes=len(self._processes),
            metrics=format_address(server.address) if server else "off",
        )
        killer = asyncio.create_task(self._kill_after_timeout())
        monitor = asyncio.create_task(self._kill_silent_processes())
        try:
            await asyncio.gather(*(self._keep_running(process.number) for process in self._processes))
        finally:
            killer.cancel()
            monitor.cancel()
            for number in SIGNALS:
                loop.remove_signal_handler(number)
            for process in self._all_processes:
                process.kill()  # has an effect only after an unexpected error: otherwise all have exited
            if server is not None:
                await asyncio.to_thread(server.close)
        if self._failure is not None:
            raise self._failure
        status = self._killed_status or max(self._statuses)
        log.info(log_events.PROCESSES_STOPPED, status=status)
        return status

    def ask_to_stop(self) -> None:
        """Drains all processes. Calling it again has no effect."""
        self._stop.set()
        for process in self._all_processes:
            process.drain()

    def health(self) -> Health:
        """Ready while all processes work, except those an operator stopped. Callable from any thread."""
        states = {process.state for process in self._processes} - {ProcessState.STOPPED}
        all_work = states == {ProcessState.RUNNING} and not any(process.is_frozen for process in self._processes)
        return Health(redis_ok=None, accepts_work=all_work and not self._stop.is_set())

    def metrics(self) -> bytes:
        """The parent's own metrics page. Callable from any thread."""
        return render_metrics(self._collect_metrics())

    def _collect_metrics(self) -> Iterator[Metric]:
        yield from process_metrics(LoopHeartbeats())
        counts = Counter(process.state for process in self._processes)
        states = GaugeMetricFamily("leaseforge_worker_processes", "Worker processes by state", labels=["state"])
        for state in ProcessState:
            states.add_metric([state], counts[state])
        yield states
        starts = CounterMetricFamily(
            "leaseforge_worker_process_starts", "Times a worker process was started", labels=["process"]
        )
        for process in self._processes:
            starts.add_metric([str(process.number)], process.starts)
        yield starts

    def _handle_signal(self, number: int) -> None:
        """Drains at the first signal, kills at the second. Ctrl-C in a terminal also signals the processes directly."""
        if self._signals.is_second(number):
            self._killed_status = 128 + number
            for process in self._all_processes:
                process.kill()
        elif not self._stop.is_set():
            log.info(log_events.PROCESSES_STOPPING, signal=signal.Signals(number).name)
            self.ask_to_stop()

    def _create_process(self, number: int) -> WorkerProcess:
        return WorkerProcess(
            partial(self._command, number),
            number=number,
            on_started=self._process_started,
            on_recycling=partial(self._pass_on_report, number),
        )

    async def _keep_running(self, number: int) -> None:
        """Starts the process with this number, and replaces it until it is to stop."""
        if number > 1:
            await self._wait_for(self._any_started)
        async with asyncio.TaskGroup() as group:
            while not self._stop.is_set():
                process = self._processes[number - 1]
                has_predecessor = number in self._predecessors
                replaced = self._replaced[number] = asyncio.get_running_loop().create_future()
                run = group.create_task(self._run_once(process))
                await asyncio.wait((run, replaced), return_when=asyncio.FIRST_COMPLETED)
                if replaced.done():
                    group.create_task(self._wait_for_predecessor(number, run))
                elif self._stop.is_set() or not await self._prepare_restart(process, run.result(), has_predecessor):
                    break
        self._processes[number - 1].is_stopped = True
        if all(process.is_stopped for process in self._processes):
            self._stop.set()

    async def _prepare_restart(self, process: WorkerProcess, end: ProcessExit, had_predecessor: bool) -> bool:
        """Reports the end of a process and waits for its next start. Returns False if there is none."""
        if end.status == RECYCLED and end.has_started:
            return True
        if end.status == OK and end.has_started:
            log.info(log_events.PROCESS_LEFT, process=process.number)
            return False
        # A start beside a predecessor may fail only because that holds a port or a lock.
        if not end.has_started and not had_predecessor and (failure := self._check_failed_start(process, end)):
            self._failure = failure
            self.ask_to_stop()
            return False
        delay_s = 0.0 if end.has_started and end.status == SLOTS_EXHAUSTED else process.restart_delay_s(end)
        _log_end(process.number, end, next_start_in_s=round(delay_s, 2))
        await asyncio.gather(self._record_crash(end), self._wait_for(self._stop, timeout_s=delay_s))
        return True

    def _pass_on_report(self, number: int, report: bytes) -> None:
        """A recycled process reports its running jobs. Its first report makes it the predecessor of a new process."""
        if number not in self._predecessors:
            predecessor = self._predecessors[number] = self._processes[number - 1]
            replacement = self._processes[number - 1] = self._create_process(number)
            replacement.starts = predecessor.starts
            self._replaced[number].set_result(None)
        self._processes[number - 1].send_predecessor(report)

    async def _wait_for_predecessor(self, number: int, run: Awaitable[ProcessExit]) -> None:
        """Gives all slots to the replacement when the recycled process has ended."""
        end = await run
        del self._predecessors[number]
        self._processes[number - 1].send_predecessor(NO_PREDECESSOR)
        if end.status not in (OK, RECYCLED) and not self._stop.is_set():
            _log_end(number, end)
            await self._record_crash(end)

    async def _record_crash(self, end: ProcessExit) -> None:
        """Stores the cause for the console. If Redis is unavailable, only the log has it."""
        if end.pid is None or not end.has_started:
            return
        with suppress(StoreError, TimeoutError):
            async with connect(end.redis_url, retry_s=0.0) as store, asyncio.timeout(_RECORD_TIMEOUT_S):
                await store.run(record_crash(socket.gethostname(), end.pid, end.status, end.last_log))

    async def _run_once(self, process: WorkerProcess) -> ProcessExit:
        try:
            end = await process.run_once()
        except OSError as error:
            log.error(log_events.PROCESS_ENDED, process=process.number, how=f"could not be started: {error}")
            return ProcessExit(None, 1, has_started=False, lifetime_s=0.0)
        if self._stop.is_set():
            # A process that has not installed its signal handlers yet dies of the signal that asks it to stop.
            is_stopped_early = not end.has_started and end.status in {128 + number for number in SIGNALS}
            self._statuses.append(OK if is_stopped_early or end.status == RECYCLED else end.status)
        return end

    def _process_started(self) -> None:
        self._failed_starts = 0
        self._any_started.set()
        if self._stop.is_set():
            self.ask_to_stop()

    def _check_failed_start(self, process: WorkerProcess, end: ProcessExit) -> ProcessesFailed | None:
        """Counts a failed start. Returns an error if another start would fail too."""
        self._failed_starts += 1
        if any(other.state is ProcessState.RUNNING for other in self._processes):
            return None
        if end.status in self._fatal_statuses and not self._any_started.is_set():
            return ProcessesFailed("the worker processes cannot start: see the error above", end.status)
        if self._failed_starts < MAX_FAILED_STARTS:
            return None
        return ProcessesFailed(
            f"gave up after {self._failed_starts} failed starts in a row: "
            f"the last one, process {process.number}, {end.description}",
            end.status or 1,
        )

    async def _kill_after_timeout(self) -> None:
        """Kills processes that do not exit after the drain time, such as one that is blocked in C code."""
        await self._stop.wait()
        timeout_s = max(self._settings.drain_s, *(process.drain_s for process in self._all_processes)) + EXIT_TIMEOUT_S
        await asyncio.sleep(timeout_s)
        for process in self._all_processes:
            if process.pid is not None:
                log.error(log_events.PROCESS_KILLED, process=process.number, after_s=timeout_s)
                process.kill()

    async def _kill_silent_processes(self) -> None:
        """Kills processes that stand still for longer than their leases last, as when a task holds the GIL."""
        timeout_s = max(self._settings.lease_s, BLOCKED_S) + self._settings.stop_timeout_s
        while True:
            await asyncio.sleep(TICK_S)  # counts ticks, because the parent may be suspended too
            for process in self._all_processes:
                if process.state is ProcessState.RUNNING and not process.is_stopping:
                    process.silent_s += TICK_S
                    if process.silent_s > timeout_s:
                        log.error(log_events.PROCESS_KILLED, process=process.number, after_s=timeout_s)
                        process.kill_current_run(f"{log_events.PROCESS_KILLED}: no heartbeat for {timeout_s:g} s")

    async def _wait_for(self, event: asyncio.Event, *, timeout_s: float | None = None) -> None:
        """Waits for the event, the request to stop, or the timeout."""
        waits = {asyncio.create_task(each.wait()) for each in (event, self._stop)}
        try:
            await asyncio.wait(waits, timeout=timeout_s, return_when=asyncio.FIRST_COMPLETED)
        finally:
            for task in waits:
                task.cancel()


def _log_end(number: int, end: ProcessExit, **fields: float) -> None:
    lived_s = round(end.lifetime_s, 1)
    log.warning(log_events.PROCESS_ENDED, process=number, pid=end.pid, how=end.description, lived_s=lived_s, **fields)
