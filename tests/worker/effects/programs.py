"""Generates workflow programs, and the task that runs them.

The programs leave out what steps do not promise:

- an item of `map` that is replaced in place, and a deploy that changes both the order and all payloads;
- the order of `as_completed`;
- `is` and `isinstance` on a result that could not be stored;
- compensation after a cancellation;
- several values under the name of one signal.
"""

import asyncio
import random
from collections import Counter
from dataclasses import dataclass
from functools import partial

from pydantic import BaseModel

from leaseforge import AsyncSteps, Continue, PermanentFailure, StepFailed, StepTimeout, current_context, task
from tests.worker.effects.effect_ledger import EffectLedger, Member

QUEUES = ("east", "west")
CUSTOMERS = ("ada", "bob", "cyd", "dee", "eve")
RECEIPTS = "receipts"
"""The queue of the follow-up of each finished page. No worker serves it."""
NEXT_PAGE = "+"
"""A job continues if its path with this ending has a program."""
SIGNAL = "paid"
SHORT_S = 0.02
SIMPLE_KINDS = ("run", "run", "in_thread", "flaky", "broken", "race", "sleep", "signal", "reminders")
BLOCK_KINDS = ("loop", "gather", "try_except", "try_finally")
CHILD_KINDS = ("call", "map", "map", "map_all")
LINES = (0, 8, 16, 24)
"""These numbers collide in a small set, so their order there depends on the order of insertion."""


class Invoice(BaseModel):
    lines: set[int]
    note: str = ""


@dataclass(frozen=True)
class Statement:
    """`kind` is a method of `Attempt`. `body` has the inner statements, or the program of the children."""

    kind: str
    name: str
    body: tuple["Statement", ...] = ()
    queue: str = ""
    is_urgent: bool = False
    """Its children expire soon, or its timeout is short."""


def generate(draw: random.Random, *, levels: int = 2, prefix: str = "s") -> tuple[Statement, ...]:
    """Returns a program whose children nest up to `levels` deep."""
    kinds = [SIMPLE_KINDS, BLOCK_KINDS, *[CHILD_KINDS] * levels]
    return tuple(
        _statement(draw, draw.choice(draw.choice(kinds)), f"{prefix}{number}", levels)
        for number in range(draw.randint(2, 3))
    )


def _statement(draw: random.Random, kind: str, name: str, levels: int) -> Statement:
    if kind in CHILD_KINDS:
        body = generate(draw, levels=draw.randrange(levels))
    elif kind == "gather":
        body = [Statement(draw.choice(SIMPLE_KINDS[:5]), f"{name}.{number}") for number in range(3)]
    elif kind in BLOCK_KINDS:
        body = [_statement(draw, draw.choice(SIMPLE_KINDS + CHILD_KINDS * bool(levels)), f"{name}.0", min(levels, 1))]
    else:
        body = []
    return Statement(kind, name, tuple(body), draw.choice(QUEUES), is_urgent=draw.random() < 0.15)


class Application:
    """The programs of all jobs by path, and the outside world that their steps call."""

    def __init__(self) -> None:
        self.ledger = EffectLedger()
        self.programs: dict[str, tuple[Statement, ...]] = {"expired": ()}
        self.calls: Counter[tuple[str, str]] = Counter()
        self.end_lease = None
        """Gives a job to another worker, as the death of its own does."""

    def deploy(self, release: int):
        """Returns the task of a release. Each orders statements, lists and sets in its own way."""

        @task(name="flow", max_attempts=3, retry_delay=0.001)
        async def flow(
            path: str,
            parent: str = "",
            parent_step: str = "",
            lines: frozenset[int] = frozenset(),
            invoice: Invoice | None = None,
        ) -> list[str]:
            member = Member(current_context().job_id, path, parent, parent_step)
            await Attempt(self, flow, release, member).block(self.programs[path])
            if path + NEXT_PAGE in self.programs:
                # A deleted child is created again under its id, and starts with its first page.
                created_at = current_context().job.created_at
                current_context().enqueue("receipt", [member.id, path + NEXT_PAGE, created_at], queue=RECEIPTS)
                self.calls[path, NEXT_PAGE] += 1
                if self.calls[path, NEXT_PAGE] == 1:
                    await self.end_lease(current_context())
                kept = {"parent": parent, "parent_step": parent_step, "lines": lines, "invoice": invoice}
                return Continue(payload={"path": path + NEXT_PAGE, **kept})
            return [path.rstrip(NEXT_PAGE), parent]

        return flow


class Attempt:
    """Runs a program as its author would write it, and notes in the ledger what it sees."""

    def __init__(self, application: Application, flow, release: int, member: Member) -> None:
        self.application = application
        self.ledger = application.ledger
        self.flow = flow
        self.release = release
        self.member = member
        self.steps = AsyncSteps()

    def ordered(self, items):
        """The order of this release, which also stands for the hash seed of another process."""
        return sorted(items, key=lambda item: random.Random(f"{self.release} {getattr(item, 'name', item)}").random())

    async def block(self, statements, suffix=""):
        for statement in self.ordered(statements):
            await getattr(self, statement.kind)(statement, statement.name + suffix)

    # The functions of steps

    def effect(self, name: str) -> list[str]:
        self.ledger.note_run(self.member, name)
        return [self.member.id, name]

    def count_call(self, name: str) -> int:
        self.application.calls[self.member.path, name] += 1
        return self.application.calls[self.member.path, name]

    async def quick(self, name: str) -> list[str]:
        return self.effect(name)

    async def fail_once(self, name: str) -> list[str]:
        if self.count_call(name) == 1:
            raise ConnectionError
        return self.effect(name)

    async def fail_for_good_once(self, name: str) -> list[str]:
        # Only a retry of the job may call it again.
        failure = f"{name} (replay {current_context().job.replays})"
        self.ledger.note_run(self.member, failure)
        if self.count_call(name) == 1:
            self.ledger.note_outcome(self.member, failure, "failed")
            raise PermanentFailure(name)
        return self.effect(name)

    async def hang_once(self, name: str) -> list[str]:
        result = self.effect(name)
        if self.count_call(name) == 1:
            await asyncio.Event().wait()
        return result

    async def step(self, name, function=None):
        result = await self.steps.run(name, function or self.quick, name)
        self.ledger.check_result(self.member, name, result, [self.member.id, name])
        self.ledger.note_outcome(self.member, name, "done")

    # The statements

    async def run(self, _, name):
        await self.step(name)

    async def in_thread(self, _, name):
        await self.step(name, self.effect)

    async def flaky(self, _, name):
        await self.step(name, self.fail_once)

    async def broken(self, _, name):
        await self.step(name, self.fail_for_good_once)

    async def race(self, statement, name):
        """If `is_urgent`, the timeout may pass before, while or after the step is loaded, runs and is stored."""
        try:
            async with asyncio.timeout(0.001 if statement.is_urgent else SHORT_S):
                await self.step(name, self.quick if statement.is_urgent else self.hang_once)
        except TimeoutError:
            await self.step(f"{name} fallback")
            self.ledger.note_outcome(self.member, name, "given up")

    async def sleep(self, _, name):
        await self.steps.sleep(name, SHORT_S)

    async def signal(self, _, name):
        self.ledger.check_result(self.member, name, await self.steps.wait_for(name, str), f"{self.member.id} {name}")

    async def reminders(self, _, name):
        for day in range(2):
            wait = f"{name} day {day}"
            try:
                value = await self.steps.wait_for(wait, str, signal=SIGNAL, timeout=SHORT_S)
            except StepTimeout:
                await self.step(f"{wait} reminder")
                self.ledger.note_outcome(self.member, wait, "timed out")
            else:
                self.ledger.check_result(self.member, wait, value, f"{self.member.id} {SIGNAL}")
                self.ledger.note_outcome(self.member, wait, "done")
                return

    async def loop(self, statement, name):
        for customer in await self.customers(name, 2):
            await self.block(statement.body, f" {customer}")

    async def gather(self, statement, _):
        await asyncio.gather(*(getattr(self, each.kind)(each, each.name) for each in self.ordered(statement.body)))

    async def try_except(self, statement, name):
        try:
            await self.block(statement.body)
        except StepFailed:
            await self.step(f"{name} refund")
            self.ledger.note_outcome(self.member, statement.body[0].name, "failed")

    async def try_finally(self, statement, name):
        try:
            await self.block(statement.body)
        finally:
            await self.step(f"{name} clean up")

    async def call(self, statement, name):
        path, job = self.child(statement, name, "only")
        self.check_child(name, path, await self.steps.call(name, job))
        self.ledger.note_outcome(self.member, name, "done")

    async def map(self, statement, name):
        paths, jobs = await self.children(statement, name)
        for path, result in zip(paths, await self.steps.map(name, jobs), strict=True):
            self.check_child(name, path, result)
        self.ledger.note_outcome(self.member, name, "done")

    async def map_all(self, statement, name):
        paths, jobs = await self.children(statement, name)
        timeout = 5 * SHORT_S if statement.is_urgent else 3600
        results = dict(
            zip(paths, await self.steps.map(name, jobs, timeout=timeout, return_exceptions=True), strict=True)
        )
        completed = sorted(path for path in paths if not isinstance(results[path], StepFailed))
        for path in completed:
            self.check_child(name, path, results[path])
        await self.step(f"{name} report")
        self.ledger.note_outcome(self.member, name, f"done: {completed}")

    async def customers(self, name, count):
        def find() -> set[str]:
            return set(random.Random(self.member.path + name).sample(CUSTOMERS, count))

        return self.ordered(await self.steps.run(f"{name} customers", find))

    async def children(self, statement, name):
        return zip(*map(partial(self.child, statement, name), await self.customers(name, 3)), strict=True)

    def child(self, statement, name, customer):
        path = f"{self.member.path}/{name}:{customer}"
        self.application.programs[path] = statement.body
        if customer == CUSTOMERS[0]:
            self.application.programs[path + NEXT_PAGE] = (Statement("flaky", "s0"),)
        expires = 0.005 if statement.is_urgent and statement.kind != "map_all" else None
        flow, lines = self.flow.using(queue=statement.queue, expires=expires), self.ordered(LINES)
        return path, flow.job(path, self.member.id, name, frozenset(lines), Invoice(lines=lines))

    def check_child(self, name, path, result):
        self.ledger.check_result(self.member, name, result, [path, self.member.id])
