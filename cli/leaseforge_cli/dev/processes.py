"""The worker and the server that `leaseforge dev` starts: restarted after a crash, stopped in order."""

import asyncio
import contextlib
import signal
import sys
from collections.abc import AsyncIterator, Callable, Coroutine, Mapping, Sequence
from dataclasses import dataclass
from functools import partial

from leaseforge_cli.exit_codes import PERMANENT_ERRORS, CommandFailed, ExitCode
from leaseforge_worker.processes.process import WorkerProcess
from leaseforge_worker.processes.signals import StopSignals

SIGNALS = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)
SERVER_STOP_TIMEOUT_S = 15.0
WORKER_EXIT_TIMEOUT_S = 10.0
"""Time a worker needs after its drain time to release unfinished jobs and exit."""


def child_process(arguments: Sequence[str], environment: Mapping[str, str]) -> WorkerProcess:
    """Creates the process of one `leaseforge` command.

    It has its own session: Ctrl-C in the terminal reaches only the parent, which stops its children in order.
    """

    def command(descriptor: int) -> list[str]:
        return [sys.executable, "-m", "leaseforge_cli.dev.child_main", str(descriptor), *arguments]

    return WorkerProcess(command, environment=environment, has_own_session=True)


class StopRequests:
    """Signals to this process: the first one requests an orderly stop, the second one a kill.

    Create it inside the running event loop.
    """

    def __init__(self) -> None:
        self.stop = asyncio.Event()
        self.kill = asyncio.Event()
        self._signals = StopSignals()
        loop = asyncio.get_running_loop()
        for number in SIGNALS:
            loop.add_signal_handler(number, partial(self._handle_signal, number))

    def _handle_signal(self, number: signal.Signals) -> None:
        if self._signals.is_second(number):
            self.kill.set()
        else:
            self.stop.set()


@dataclass(frozen=True, slots=True)
class DevProcesses:
    """Keeps the worker and the server running.

    `drain_s` is how long the worker may finish running jobs. Each item of `file_changes` restarts the worker.
    """

    worker: WorkerProcess
    server: WorkerProcess
    drain_s: float
    say: Callable[[str], None]
    file_changes: AsyncIterator[str] | None = None

    async def run(
        self,
        requests: StopRequests,
        *,
        load: Coroutine[object, object, None],
        background: Sequence[Coroutine[object, object, None]],
    ) -> None:
        """Runs both processes, the demo load and the background tasks until a stop is requested or one of them fails.

        The demo load ends first, the background tasks end after the processes.
        """
        changed = asyncio.Event()
        keeping = (
            self._reload_worker(changed),
            self._keep_running("server", self.server, changed=asyncio.Event()),
            self._keep_running("worker", self.worker, changed=changed),
        )
        try:
            async with asyncio.TaskGroup() as group:
                loading = group.create_task(load)
                tasks = [group.create_task(work) for work in (*keeping, *background)]
                try:
                    await requests.stop.wait()
                    self.say("stopping: the worker finishes its running jobs (press Ctrl-C again to stop at once)")
                finally:
                    loading.cancel()
                    await self._stop(requests)
                    for task in tasks:
                        task.cancel()
        except ExceptionGroup as failures:
            raise failures.exceptions[0] from None

    async def _reload_worker(self, changed: asyncio.Event) -> None:
        """Ends the worker after each change of files. `_keep_running` starts the next one."""
        if self.file_changes is None:
            return
        async for files in self.file_changes:
            if not self.worker.is_stopping:
                self.say(f"{files} changed; restarting the worker")
                changed.set()
                await self.worker.end_current_run(timeout_s=self.drain_s + WORKER_EXIT_TIMEOUT_S)

    async def _keep_running(self, name: str, process: WorkerProcess, *, changed: asyncio.Event) -> None:
        """Restarts the process until it is to stop. Raises CommandFailed if a restart cannot help."""
        while not process.is_stopping:
            changed.clear()
            end = await process.run_once()
            if changed.is_set() or process.is_stopping:
                continue
            if end.status == ExitCode.TASKS and self.file_changes is not None:
                self.say(f"the {name} cannot start: fix the error above and save the file")
                await changed.wait()
                continue
            if end.status in PERMANENT_ERRORS:
                raise CommandFailed(f"the {name} cannot start: see the error above", ExitCode(end.status))
            delay_s = process.restart_delay_s(end)
            self.say(f"{name} {end.description}; restarting it in {delay_s:.1f} s")
            with contextlib.suppress(TimeoutError):
                await asyncio.wait_for(changed.wait(), delay_s)

    async def _stop(self, requests: StopRequests) -> None:
        """Stops both in order, or kills them if that is requested meanwhile."""
        stopping = asyncio.create_task(self._stop_in_order())
        killing = asyncio.create_task(requests.kill.wait())
        await asyncio.wait((stopping, killing), return_when=asyncio.FIRST_COMPLETED)
        killing.cancel()
        if not stopping.done():
            self.say("stopping at once")
            self.worker.kill()
            self.server.kill()
        await stopping

    async def _stop_in_order(self) -> None:
        """Stops the worker first, so that the console still shows how it drains."""
        if not await self.worker.stop(timeout_s=self.drain_s + WORKER_EXIT_TIMEOUT_S):
            self.say("the worker did not stop in time and was killed")
        if not await self.server.stop(timeout_s=SERVER_STOP_TIMEOUT_S):
            self.say("the server did not stop in time and was killed")
