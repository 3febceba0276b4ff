"""Tasks with steps, as `def`, `async def` and isolated. Each run of a step adds a line to the file in the payload."""

import asyncio
import os
import signal
import time
from dataclasses import dataclass
from pathlib import Path

from leaseforge import AsyncSteps, PermanentFailure, Steps, current_context, task


@dataclass
class Receipt:
    pid: int


def note(file: str, text: str) -> Receipt:
    with Path(file).open("a") as lines:
        print(text, file=lines)
    return Receipt(os.getpid())


def notes(file: Path) -> list[str]:
    return file.read_text().splitlines() if file.exists() else []


def fail_once(file: str, error: type[Exception]) -> None:
    note(file, "flaky")
    if notes(Path(file)).count("flaky") == 1:
        raise error("not now")


@task(queue="children", max_attempts=1)
def square(number: int, file: str = "") -> int:
    if file:
        fail_once(file, ValueError)
    return number * number


def _order(file: str) -> list[object]:
    current_context().log("order started")
    steps = Steps()
    receipt = steps.run("charge", note, file, "charge")
    steps.run("flaky", fail_once, file, ValueError)
    steps.sleep("nap", 0.01)
    parcel = steps.wait_for("picked up", str)
    approval = steps.approval("check", "Use redis://ada:hunter2hunter2@host?")
    squares = steps.map("squares", [square.job(2), square.job(3)])
    return [receipt.pid > 0, parcel, approval.by, squares]


@task(retry_delay=0.01, max_attempts=2)
def order_in_thread(file: str) -> list[object]:
    return _order(file)


@task(retry_delay=0.01, max_attempts=2, isolate=True)
def order_in_child(file: str) -> list[object]:
    return _order(file)


async def _async_order(file: str) -> list[object]:
    current_context().log("order started")
    steps = AsyncSteps()
    receipt, _ = await asyncio.gather(
        steps.run("charge", note, file, "charge"), steps.run("flaky", fail_once, file, ValueError)
    )
    await steps.sleep("nap", 0.01)
    parcel = await steps.wait_for("picked up", str)
    approval = await steps.approval("check", "Use redis://ada:hunter2hunter2@host?")
    squares = await steps.map("squares", [square.job(2), square.job(3)])
    return [receipt.pid > 0, parcel, approval.by, squares]


@task(retry_delay=0.01, max_attempts=2)
async def order_on_loop(file: str) -> list[object]:
    return await _async_order(file)


@task(retry_delay=0.01, max_attempts=2, isolate=True)
async def async_order_in_child(file: str) -> list[object]:
    return await _async_order(file)


@task(isolate=True)
def fails_in_child(file: str, is_bad: bool) -> None:
    steps = Steps()
    steps.run("charge", note, file, "charge")
    steps.run("charge" if is_bad else "ship", fail_once, file, PermanentFailure)


@task(isolate=True, retry_delay=0.01)
def retries_in_child(file: str) -> None:
    Steps().run("ship", fail_once, file, OSError)


def _signal_once(file: str, place: str, number: signal.Signals) -> None:
    if place not in notes(Path(file)):
        note(file, place)
        os.kill(os.getpid(), number)


@task
def kills_its_worker(file: str) -> str:
    """Kills its worker once after each step, and once inside the last one: more often than a job may crash in a row."""

    def last() -> None:
        note(file, "last")
        _signal_once(file, "kill inside", signal.SIGKILL)

    steps = Steps()
    for name in ("a", "b", "c"):
        steps.run(name, note, file, name)
        _signal_once(file, f"kill after {name}", signal.SIGKILL)
    steps.run("last", last)
    return steps.wait_for("go", str)


@task
def freezes_its_worker(file: str) -> int:
    def first() -> Receipt:
        _signal_once(file, "frozen", signal.SIGSTOP)
        return note(file, "first")

    steps = Steps()
    receipt = steps.run("first", first)
    steps.run("second", note, file, "second")
    while not Path(f"{file}.gate").exists():
        time.sleep(0.01)
    return receipt.pid


@task
async def passes_gates(file: str) -> str:
    """Step `n` ends when the file `<file>.<n>` exists."""

    async def pass_gate(number: int) -> None:
        note(file, f"{current_context().job_id} starts {number}")
        while not Path(f"{file}.{number}").exists():
            await asyncio.sleep(0.01)
        note(file, f"{current_context().job_id} ends {number}")

    steps = AsyncSteps()
    for number in range(3):
        await steps.run(f"gate {number}", pass_gate, number)
    return await steps.wait_for("go", str)


@task(max_attempts=1)
def pay_invoices(file: str, invoices: set[str]) -> None:
    Steps().run("pay", note, file, "paid")
    fail_once(file, ValueError)


@task
def pay_through_child(file: str) -> None:
    Steps().call("pay", pay_invoices.job(file, {f"invoice {number}" for number in range(20)}))
