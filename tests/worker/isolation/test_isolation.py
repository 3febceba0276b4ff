"""Attempts in child processes, without Redis: how each way of ending is settled, and what becomes of the child."""

import asyncio
import json
import os
import re
import signal
import subprocess
import time
from collections.abc import AsyncIterator, Callable
from pathlib import Path
from typing import Any

import pytest

from leaseforge import App
from leaseforge.core.transitions.settle.settlements import Outcome
from leaseforge.model.job_request import AttemptLimits
from leaseforge.model.limits import MAX_RESULT_BYTES
from leaseforge.tasks.decorator import task
from leaseforge.tasks.definition import AnyTask
from leaseforge.tasks.errors import TaskError
from leaseforge.tasks.registry import Registry
from leaseforge_worker.isolation import pool, process, protocol
from leaseforge_worker.isolation.child_run import SEND_EVERY_S
from leaseforge_worker.jobs.job import ClaimedJob, Stop
from tests.support.waiting import eventually
from tests.worker import isolated_tasks as tasks
from tests.worker.builders import claimed
from tests.worker.runner import Runner

pytestmark = [pytest.mark.slow, pytest.mark.linux]

Run = Callable[..., Runner]


@pytest.fixture(scope="module")
async def shared() -> AsyncIterator[Runner]:
    """A runner whose only child process serves all tests that leave it alive."""
    runner = Runner(
        tasks.big,
        tasks.comes_back_twice,
        tasks.echo,
        tasks.keeps_its_context,
        tasks.looks,
        tasks.raises,
        tasks.raises_async,
        tasks.speaks,
        tasks.takes_order,
        tasks.waits,
        tasks.waits_for_stop,
        tasks.who,
    )
    yield runner
    runner.attempts.close()


def is_alive(pid: int) -> bool:
    """Whether a process runs; one that is dead and not reaped does not."""
    try:
        return Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[0] not in ("Z", "X")
    except FileNotFoundError, ProcessLookupError:
        return False


async def noted(path: Path) -> list[int]:
    """The process ids that a handler wrote."""
    await eventually(path.exists, within_s=30)
    return [int(word) for word in path.read_text().split()]


async def result(runner: Runner, type: str, payload: Any = None) -> Any:
    """What a job of this type gave back."""
    settlement = await runner.settlement(type, json.dumps(payload).encode())
    assert settlement.outcome is Outcome.COMPLETE, settlement
    return json.loads(settlement.result)


def quoted(path: Path) -> bytes:
    return json.dumps(str(path)).encode()


async def test_handlers_run_one_after_the_other_in_a_process_of_their_own(running: Run) -> None:
    runner = running(tasks.who)

    first = await result(runner, "who")
    second = await result(runner, "who")

    assert first["pid"] == second["pid"] != os.getpid()
    assert (first["runs"], second["runs"]) == (1, 2)
    assert first["leads"]
    assert (first["job"], first["attempt"], first["cancelled"], first["at_risk"]) == (
        runner.ended[0].claim.id,
        1,
        False,
        False,
    )
    assert runner.attempts.child_processes == 1


async def test_as_many_children_as_jobs_at_once_and_nothing_open_but_their_own(running: Run, tmp_path: Path) -> None:
    runner = running(tasks.looks, tasks.who, slots=3)
    with (tmp_path / "secret").open("wb") as secret:
        os.set_inheritable(secret.fileno(), True)
        jobs = [runner.start("looks", quoted(tmp_path / str(number))) for number in range(3)]
        pids = {pid for number in range(3) for pid in await noted(tmp_path / str(number))}
        open_there = {os.readlink(path) for pid in pids for path in Path(f"/proc/{pid}/fd").iterdir()}  # noqa: PTH115

    assert (len(pids), runner.attempts.child_processes) == (3, 3)
    assert str(tmp_path / "secret") not in open_there
    assert sum(what.startswith("socket:") for what in open_there) == 2 * 3
    for job in jobs:
        runner.attempts.stopper.stop(job, Stop.CANCELLED)
        await runner.end(job)
    assert (await result(runner, "who"))["pid"] in pids


async def test_few_children_start_at_a_time_and_serve_all_that_wait(running: Run) -> None:
    runner = running(tasks.who, slots=10)

    jobs = [runner.start("who") for _ in range(10)]
    assert runner.attempts.child_processes == pool.START_AT_ONCE
    settlements = [await runner.end(job) for job in jobs]

    found = [json.loads(settlement.result) for settlement in settlements if settlement is not None]
    assert {one["job"] for one in found} == {job.claim.id for job in jobs}
    assert len({one["pid"] for one in found}) <= runner.attempts.child_processes <= 10


async def test_a_payload_and_a_result_of_the_largest_size_pass(shared: Runner) -> None:
    body = os.urandom(1024 * 1024)
    assert (await shared.settlement("echo", body)).result == body
    assert len((await shared.settlement("big", str(MAX_RESULT_BYTES).encode())).result) == MAX_RESULT_BYTES
    assert (await shared.settlement("big", str(MAX_RESULT_BYTES + 1).encode())).error_kind == "result_too_large"
    assert shared.attempts.child_processes == 1


@pytest.mark.parametrize(
    ("how", "kind", "permanent"),
    [
        ("lookup", "LookupError", ""),
        ("permanent", "PermanentFailure", "permanent"),
        ("exit", "SystemExit", ""),
        ("unpicklable", "Unpicklable", ""),
    ],
)
async def test_a_handlers_exception_arrives_as_elsewhere(shared: Runner, how: str, kind: str, permanent: str) -> None:
    settlement = await shared.settlement("raises", json.dumps(how).encode())

    assert (settlement.outcome, settlement.error_kind, settlement.permanent) == (Outcome.FAIL, kind, permanent)
    assert "in raises" in settlement.traceback
    assert "leaseforge_worker" not in settlement.traceback


async def test_a_coroutine_runs_on_a_loop_of_the_child(shared: Runner) -> None:
    settlement = await shared.settlement("raises_async")

    assert (settlement.error_kind, settlement.error_message) == ("LookupError", "no such customer")
    assert settlement.traceback.splitlines()[1].endswith("in raises_async")


async def test_a_payload_is_read_in_the_child(shared: Runner) -> None:
    assert await result(shared, "takes_order", {"n": 7}) == 7
    settlement = await shared.settlement("takes_order", b'{"n": "seven"}')
    assert (settlement.error_kind, settlement.permanent) == ("bad_payload", "bad_payload")


async def test_each_further_child_takes_two_descriptors_of_the_worker(running, tmp_path):
    runner = running(tasks.looks, slots=3)
    counts = []

    for number in range(3):
        runner.start("looks", quoted(tmp_path / str(number)))
        await noted(tmp_path / str(number))
        counts.append(len(list(Path("/proc/self/fd").iterdir())))

    assert counts[2] - counts[0] <= 2 * 2


async def test_the_death_of_a_child_is_a_crash_of_its_job_alone(running: Run, tmp_path: Path) -> None:
    runner = running(tasks.dies, tasks.looks, tasks.who)
    beside = runner.start("looks", quoted(tmp_path / "beside"))
    await noted(tmp_path / "beside")
    deaths = {
        "segfault": "SIGSEGV",
        "exit": "exit_status_1",
        "kill": "SIGKILL",
        "half a reply": "exit_status_0",
        "closed": "exit_status_70",
        "all closed": "SIGKILL",
    }

    for how, kind in deaths.items():
        settlement = await runner.settlement("dies", json.dumps(how).encode(), recoveries=2)

        assert (settlement.outcome, settlement.error_kind) == (Outcome.CRASH, kind)
        assert "child process" in settlement.error_message
        assert 0 < settlement.delay_ms <= 20_000
        assert runner.attempts.child_processes == 1
        assert not beside.ended

    assert (await result(runner, "who"))["runs"] == 1


async def test_a_child_that_cuts_itself_off_is_killed(running: Run, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(process, "_LAST_MESSAGES_S", 0.05)
    settlement = await running(tasks.shuts_its_mouth).settlement("shuts_its_mouth")

    assert (settlement.outcome, settlement.error_kind) == (Outcome.CRASH, "connection_lost")


async def test_too_much_memory_is_a_failure_and_the_next_job_gets_a_fresh_process(running: Run) -> None:
    runner = running(tasks.eats_memory)

    first = await result(runner, "eats_memory", 32)
    settlement = await runner.settlement("eats_memory", b"128")
    second = await result(runner, "eats_memory", 32)

    assert (settlement.outcome, settlement.error_kind) == (Outcome.FAIL, "MemoryError")
    assert first != second


async def test_a_process_pool_has_the_environment_and_the_limits_of_its_own_job(running):
    runner = running(tasks.asks_pool, tasks.asks_pool_with_a_limit)

    assert await result(runner, "asks_pool_with_a_limit", "acme") == ["acme", True]
    assert await result(runner, "asks_pool", "globex") == ["globex", False]
    assert await result(runner, "asks_pool_with_a_limit", "initech") == ["initech", True]


async def test_a_process_pool_can_serve_later_jobs(running):
    runner = running(tasks.asks_lasting_pool)

    assert len({await result(runner, "asks_lasting_pool") for _ in range(3)}) == 1


async def test_memory_that_attempts_leave_behind_ends_their_process(running: Run) -> None:
    runner = running(tasks.leaks)

    pids = [await result(runner, "leaks", 20) for _ in range(5)]

    assert len(set(pids)) == 2
    assert pids == sorted(pids, key=pids.index)


async def test_processor_time_is_counted_again_for_each_job(running: Run) -> None:
    runner = running(tasks.eats_cpu)

    fine = [await result(runner, "eats_cpu", 0.5) for _ in range(3)]
    settlement = await runner.settlement("eats_cpu", b"30")

    assert len(set(fine)) == 1
    assert (settlement.outcome, settlement.error_kind) == (Outcome.CRASH, "SIGXCPU")
    assert "more than 1 s" in settlement.error_message


@pytest.mark.linux
async def test_job_gets_its_processor_time_in_a_process_whose_cpu_clocks_differ(running: Run) -> None:
    runner = running(tasks.makes_cpu_clocks_differ, tasks.eats_cpu)
    pid = await result(runner, "makes_cpu_clocks_differ")

    assert await result(runner, "eats_cpu", 0.2) == pid


@pytest.mark.parametrize("reason", [Stop.TIMEOUT, Stop.CANCELLED, Stop.RELEASED, Stop.FENCED])
@pytest.mark.parametrize("name", ["waits", "looks"])
async def test_a_handler_that_checks_for_a_stop_ends_and_keeps_its_process(
    shared: Runner, tmp_path: Path, name: str, reason: Stop
) -> None:
    job = shared.start(name, quoted(tmp_path / "began"))
    [pid] = await noted(tmp_path / "began")

    shared.attempts.stopper.stop(job, reason)
    settlement = await shared.end(job)

    expected = {
        Stop.TIMEOUT: Outcome.FAIL,
        Stop.CANCELLED: Outcome.CANCELLED,
        Stop.RELEASED: Outcome.RELEASE,
        Stop.FENCED: None,
    }[reason]
    if name == "looks" and reason is not Stop.FENCED:
        expected = Outcome.COMPLETE  # it finished although it was told to end
    assert (settlement and settlement.outcome) == expected
    if name == "waits":
        assert (tmp_path / "began.stopped").read_text() == "True"
    assert (await result(shared, "who"))["pid"] == pid


@pytest.mark.parametrize(
    ("name", "title"),
    [
        ("deaf", "Child process (most"),
        ("misses_a_signal", "Child process (most"),
        ("holds_the_interpreter", "Child process, holding the GIL (most"),
    ],
)
async def test_one_that_does_not_listen_shows_its_stack_and_is_interrupted_or_killed(
    running: Run, tmp_path: Path, name: str, title: str
) -> None:
    runner = running(tasks.deaf, tasks.misses_a_signal, tasks.holds_the_interpreter)
    must_be_killed = name == "holds_the_interpreter"
    job = runner.start(name, quoted(tmp_path / "began"), options=AttemptLimits(timeout_ms=60_000))
    [pid] = await noted(tmp_path / "began")
    await eventually(lambda: job.started_at > 0)

    async def shows_stack() -> bool:
        stack = await asyncio.to_thread(runner.attempts.format_stack, job)
        return stack.startswith(title) and f"in {name}" in stack and "child_main" not in stack

    await eventually(shows_stack, within_s=60)
    await runner.expire(job)
    assert (job.stopping.reason, job.ended) == (Stop.TIMEOUT, False)
    await runner.expire(job)
    if must_be_killed:
        await runner.expire(job)
    settlement = await runner.end(job)

    assert settlement is not None
    assert (settlement.error_kind, settlement.timed_out) == ("timeout", True)
    assert ("Interrupted: the task ran longer than its timeout" not in settlement.traceback) == must_be_killed
    await eventually(lambda: not is_alive(pid))
    assert (runner.attempts.stopper.abandoned, runner.slots_exhausted, runner.attempts.child_processes) == (0, 0, 0)


async def test_a_stop_request_reaches_a_job_that_its_child_has_not_read_yet(shared: Runner) -> None:
    pid = (await result(shared, "who"))["pid"]

    for _ in range(20):
        job = shared.start("waits_for_stop")
        shared.attempts.stopper.stop(job, Stop.CANCELLED)
        assert (await shared.end(job)).result == b'"cancelled"'

    assert (await result(shared, "who"))["pid"] == pid


async def test_jobs_wake_only_the_main_thread_of_their_child(shared: Runner) -> None:
    pid = (await result(shared, "who"))["pid"]

    def count_wakeups() -> int:
        others = [path for path in Path(f"/proc/{pid}/task").iterdir() if path.name != str(pid)]
        statuses = "".join((path / "status").read_text() for path in others)
        return sum(map(int, re.findall(r"^voluntary_ctxt_switches:\s+(\d+)", statuses, re.MULTILINE)))

    started, before = time.monotonic(), count_wakeups()
    for _ in range(50):
        await result(shared, "who")

    assert count_wakeups() - before < 10 + 3 * (time.monotonic() - started) / SEND_EVERY_S


async def test_a_job_whose_child_is_still_starting_has_not_begun(running: Run, tmp_path: Path) -> None:
    runner = running(tasks.waits, tasks.who)
    job = runner.start("waits", quoted(tmp_path / "began"), options=AttemptLimits(timeout_ms=10))
    runner.clock.now += 3600

    assert job.started_at == 0
    runner.attempts.stopper.stop(job, Stop.RELEASED)
    settlement = await runner.end(job)

    assert settlement is not None
    assert settlement.outcome is Outcome.RELEASE
    assert (await result(runner, "who"))["runs"] == 1
    assert runner.attempts.child_processes == 1
    assert not (tmp_path / "began").exists()


@pytest.mark.parametrize("how", ["killed", "died"])
async def test_a_handlers_subprocess_ends_with_its_process(running: Run, tmp_path: Path, how: str) -> None:
    runner = running(tasks.has_children)
    job = runner.start("has_children", quoted(tmp_path / "began"))
    pids = await noted(tmp_path / "began")
    assert all(map(is_alive, pids))

    if how == "killed":
        runner.attempts.stopper.stop(job, Stop.CANCELLED)
        await runner.expire(job)
        await runner.expire(job)
    else:
        os.kill(pids[0], signal.SIGSEGV)
    await runner.end(job)

    await eventually(lambda: not any(map(is_alive, pids)))


async def test_a_fork_that_comes_back_from_the_handler_says_nothing(shared: Runner) -> None:
    assert await result(shared, "comes_back_twice") == 1
    assert await result(shared, "comes_back_twice") == 1


async def test_a_handlers_reports_and_requests_reach_the_worker(shared: Runner) -> None:
    job = shared.start("speaks")
    settlement = await shared.end(job)

    assert settlement is not None
    assert (settlement.outcome, len(settlement.follow_ups)) == (Outcome.COMPLETE, 200)
    first, second = settlement.follow_ups[:2]
    assert json.loads(settlement.result) == [first.id, second.id]
    assert (first.payload, second.payload, second.queue, second.priority) == (b'{"n":1}', b"raw", "other", 3)
    said = job.progress.next_update() if job.progress else None
    assert said is not None
    assert said.lines == ("first", "refused: 1", "too many", "last")
    assert said.progress == (100, "")


async def test_output_from_before_a_crash_is_kept(running: Run) -> None:
    runner = running(tasks.speaks_and_dies)
    job = runner.start("speaks_and_dies")
    settlement = await runner.end(job)

    assert settlement is not None
    assert settlement.error_kind == "exit_status_7"
    said = job.progress.next_update() if job.progress else None
    assert said is not None
    assert said.lines == ("about to die",)


async def test_output_is_kept_if_the_worker_writes_to_the_dead_process_first(running, monkeypatch):
    send = process.TaskProcess.send

    def renew_after_the_crash(child, message):
        send(child, message)
        if isinstance(message, protocol.Run):
            child._reaper.join(30)  # the event loop reads nothing meanwhile
            send(child, protocol.Renewed(message.number, message.lease_until))

    monkeypatch.setattr(process.TaskProcess, "send", renew_after_the_crash)
    runner = running(tasks.speaks_and_dies)
    job = runner.start("speaks_and_dies")

    assert (await runner.end(job)).error_kind == "exit_status_7"
    assert job.progress.next_update().lines == ("about to die",)


async def test_a_context_of_an_ended_attempt_takes_nothing_more(shared: Runner) -> None:
    assert await result(shared, "keeps_its_context") == "taken"
    assert await result(shared, "keeps_its_context") == "ended"


app_with_middleware = App(middleware=[tasks.Marks("outer")])


async def test_middleware_surrounds_a_handler_in_its_process(running: Run) -> None:
    runner = running(registry=Registry([tasks.marked], app=app_with_middleware))
    job = runner.start("marked")
    settlement = await runner.end(job)

    assert settlement is not None
    pid = int(settlement.result)
    said = job.progress.next_update() if job.progress else None
    assert said is not None
    assert said.lines == (f"outer {pid}", f"own {pid}")


async def test_a_handlers_output_goes_to_standard_error(running: Run, capfd: pytest.CaptureFixture[str]) -> None:
    await running(tasks.prints).settlement("prints")

    said = capfd.readouterr()
    assert "printed by a handler" in said.err
    assert "written by a handler" in said.err
    assert "by a handler" not in said.out


async def test_a_program_makes_tasks_of_importable_functions(running: Run) -> None:
    assert await result(running(task(name="shout", isolate=True)(tasks.bare)), "shout", "hi") == "HI"


async def test_a_lease_that_may_be_over_is_seen_and_one_that_is_renewed_is_not(running: Run, tmp_path: Path) -> None:
    runner = running(tasks.sees_risk)
    job = ClaimedJob(
        claimed("sees_risk", payload=quoted(tmp_path / "began")), confirmed_at=time.monotonic(), lease_s=3.0
    )

    async def renew() -> None:
        while True:
            job.confirmed_at = time.monotonic()
            await asyncio.sleep(0.05)

    renewal = asyncio.create_task(renew())  # from the start: a busy machine takes seconds to start the child
    runner.attempts.run(job)
    await noted(tmp_path / "began")
    began = time.monotonic()
    await eventually(lambda: time.monotonic() > began + job.lease_s + 1.0)
    assert not job.ended
    renewal.cancel()
    last = job.confirmed_at

    await runner.end(job)

    assert time.monotonic() >= last + 3.0


async def test_a_child_that_has_nothing_to_do_goes(running: Run, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(pool, "IDLE_S", 0.05)
    runner = running(tasks.who)
    pid = (await result(runner, "who"))["pid"]

    await eventually(lambda: runner.attempts.child_processes == 0)
    await eventually(lambda: not is_alive(pid))
    assert (await result(runner, "who"))["pid"] != pid


async def test_an_idle_child_that_is_killed_is_replaced(running: Run) -> None:
    runner = running(tasks.who)
    pid = (await result(runner, "who"))["pid"]

    os.kill(pid, signal.SIGKILL)
    await eventually(lambda: runner.attempts.child_processes == 0)

    assert (await result(runner, "who"))["runs"] == 1


async def test_signals_that_a_terminal_or_a_service_manager_sends_to_all_are_for_the_worker(
    shared: Runner, tmp_path: Path
) -> None:
    job = shared.start("waits", quoted(tmp_path / "began"))
    [pid] = await noted(tmp_path / "began")

    for number in (signal.SIGINT, signal.SIGTERM):
        os.kill(pid, number)
    shared.attempts.stopper.stop(job, Stop.RELEASED)
    settlement = await shared.end(job)

    assert (tmp_path / "began.stopped").exists()
    assert settlement is not None
    assert settlement.outcome is Outcome.RELEASE


async def test_a_worker_that_closes_leaves_no_process(running: Run, tmp_path: Path) -> None:
    runner = running(tasks.who, tasks.deaf)
    runner.start("deaf", quoted(tmp_path / "began"))
    await noted(tmp_path / "began")
    await result(runner, "who")
    pids = {int(entry.name) for entry in Path("/proc").glob("[1-9]*") if _parent(entry) == os.getpid()}

    runner.attempts.close()

    assert len(pids) >= 2  # the test run may have other child processes
    assert sum(map(is_alive, pids)) == len(pids) - 2


def _parent(entry: Path) -> int:
    try:
        return int((entry / "stat").read_text().rpartition(")")[2].split()[1])
    except FileNotFoundError, NotADirectoryError, ProcessLookupError:
        return -1


async def test_a_module_that_children_cannot_import_fails_jobs_in_the_ordinary_way(
    running: Run, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "goes_away.py").write_text("from leaseforge import task\n@task(isolate=True)\ndef lost(ctx): ...\n")
    monkeypatch.syspath_prepend(tmp_path)
    module: Any = __import__("goes_away")
    runner = running(module.lost)
    (tmp_path / "goes_away.py").unlink()

    settlement = await runner.settlement("lost")

    assert (settlement.outcome, settlement.error_kind) == (Outcome.FAIL, "child_not_started")
    assert "goes_away" in settlement.error_message


async def test_a_system_that_refuses_processes_fails_jobs_in_the_ordinary_way(
    running: Run, monkeypatch: pytest.MonkeyPatch
) -> None:
    def refuse(*_arguments: Any, **_options: Any) -> None:
        raise BlockingIOError(11, "Resource temporarily unavailable")

    monkeypatch.setattr(subprocess, "Popen", refuse)

    settlement = await running(tasks.who).settlement("who")

    assert (settlement.outcome, settlement.error_kind) == (Outcome.FAIL, "child_not_started")
    assert "temporarily" in settlement.error_message


@pytest.mark.parametrize("how", ["local", "lambda", "main", "middleware"])
def test_a_task_that_a_child_could_not_find_is_refused_at_once(how: str) -> None:
    def local(ctx: Any) -> None: ...

    def main(ctx: Any) -> None: ...

    main.__module__, main.__qualname__ = "__main__", "main"
    functions: dict[str, Any] = {"local": local, "lambda": lambda ctx: None, "main": main, "middleware": tasks.bare}
    middleware = [tasks.Marks("nowhere")] if how == "middleware" else []
    one: AnyTask = task(name="t", isolate=True)(functions[how])
    registry = Registry([one], app=App(middleware=middleware))

    with pytest.raises(TaskError, match="task 't' cannot run in a child process: ") as refused:
        registry.task_references()

    word = {"local": "top level of a module", "lambda": "lambda", "main": "main program", "middleware": "App"}[how]
    assert word in str(refused.value)


async def test_retry_and_retry_on_work_in_a_child(running: Run) -> None:
    runner = running(tasks.snoozes, tasks.raises_unlisted)

    settlement = await runner.settlement("snoozes")
    unlisted = await runner.settlement("raises_unlisted")

    assert (settlement.outcome, settlement.delay_ms) == (Outcome.SNOOZE, 7_000)
    assert unlisted.permanent == "permanent"
