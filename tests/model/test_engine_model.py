"""The engine on a real server against a plain model of it: any calls, in any order, each sent once or twice.

After every call the answer and every key must be as the model has them. LEASEFORGE_TEST_SEED repeats a run.
"""

import os
import random
import re
from collections.abc import Iterator
from importlib.resources import files

import pytest
from hypothesis import HealthCheck, seed, settings
from hypothesis.stateful import RuleBasedStateMachine, initialize, rule, run_state_machine_as_test

from leaseforge.core.transitions.settle.settlements import Outcome
from leaseforge.model import limits
from leaseforge.store import call
from leaseforge.store.scripts import SCRIPTS, ScriptLibrary
from leaseforge.store.sync_store import connect_sync
from tests.model.actions import ACTIONS, FIRST, Action, Ending, Enqueue, Exchange, Order, PassTime, Purge, Sweep, Switch
from tests.model.clockwork import GRID_MS, Clockwork, LostStep
from tests.model.comparison import Comparison
from tests.support.raw_client import raw_client

MIN_COMPARISONS = 40
"""For each example, on average."""


class EngineMachine(RuleBasedStateMachine):
    """One example: two queues on an empty database, and 50 actions on them and on their model."""

    comparison: Comparison

    @initialize(action=FIRST)
    def begin(self, action: Action) -> None:
        self.comparison.begin()
        self.comparison.act(action)

    @rule(action=ACTIONS)
    def act(self, action: Action) -> None:
        self.comparison.act(action)

    def teardown(self) -> None:
        self.comparison.end()


@pytest.fixture
def without_early_drops(monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    """Raises the shares of lib/memory.lua out of reach. What goes above them is a random choice, which has no model.

    tests/engine/test_memory_short.py covers it.
    """
    memory, shares = re.subn(r"(_ABOVE = )0\.\d+", r"\1math.huge", SCRIPTS.source("memory"))
    assert shares
    # The databases of other tests use memory too.
    memory, sizes = re.subn(r"(_BELOW_BYTES = )\d+", r"\1math.huge", memory)
    assert sizes
    changed = ScriptLibrary(files("leaseforge"))
    monkeypatch.setattr(changed, "source", lambda name: memory if name == "memory" else SCRIPTS.source(name))
    monkeypatch.setattr(SCRIPTS, "load", changed.load)
    call._load_for_queue.cache_clear()
    yield
    call._load_for_queue.cache_clear()


@pytest.fixture
def machine(
    redis_url: str, without_early_drops: None, monkeypatch: pytest.MonkeyPatch
) -> Iterator[type[EngineMachine]]:
    """The machine on the test's database; whatever it did to the server is undone."""
    # A refused enqueue trims. With less than a whole step, the real time within the step would decide what goes.
    monkeypatch.setattr(limits, "KEEP_RECENT_MS", GRID_MS)
    with connect_sync(redis_url) as store, raw_client(redis_url) as raw:
        comparison = Comparison(raw, store)
        yield type("Machine", (EngineMachine,), {"comparison": comparison})
        comparison.end()


def explore(machine: type[EngineMachine], examples: int, default_seed: int) -> None:
    """Runs that many examples of 50 actions. The seed is printed, it repeats them all."""
    number = int(os.environ.get("LEASEFORGE_TEST_SEED") or default_seed)
    print(f"LEASEFORGE_TEST_SEED={number}")
    how = settings(
        max_examples=examples,
        stateful_step_count=50,
        deadline=None,
        database=None,
        report_multiple_bugs=False,
        suppress_health_check=list(HealthCheck),
    )
    try:
        run_state_machine_as_test(seed(number)(machine), settings=how)
    finally:
        comparison = machine.comparison
        print(f"{comparison.compared:,} comparisons, {comparison.repeats} repeats because the machine paused")
        print(f"what happened: {dict(comparison.totals)}")
    assert comparison.compared >= MIN_COMPARISONS * examples


@pytest.mark.one_server
def test_jobs_that_one_exchange_makes_due_become_ready_in_the_order_of_the_model(machine: type[EngineMachine]) -> None:
    outcomes = [Outcome.FAIL, Outcome.CONTINUE, Outcome.SNOOZE, Outcome.CRASH] * 2
    endings = tuple(
        Ending(pick, "own", outcome, delay_ms=0, permanent="", timed_out=False, result=b"", follow_ups=())
        for pick, outcome in enumerate(outcomes)
    )
    comparison = machine.comparison
    comparison.begin()
    comparison.act(Enqueue("line", (Order(),) * len(endings), times=1))
    comparison.act(Exchange("line", "w1", woken=False, want=len(endings), lease_ms=60_000, endings=(), times=1))

    comparison.act(Exchange("line", "w1", woken=False, want=0, lease_ms=60_000, endings=endings, times=1))

    assert comparison.compared == 3


@pytest.mark.one_server
def test_the_first_sweep_after_the_clock_was_set_back_keeps_its_own_counts(machine: type[EngineMachine]) -> None:
    ending = Ending(0, "own", Outcome.COMPLETE, delay_ms=0, permanent="", timed_out=False, result=b"", follow_ups=())
    comparison = machine.comparison
    comparison.begin()
    comparison.act(Enqueue("line", (Order(),), times=1))
    comparison.act(Exchange("line", "w1", woken=False, want=1, lease_ms=60_000, endings=(), times=1))
    comparison.act(Exchange("line", "w1", woken=False, want=0, lease_ms=60_000, endings=(ending,), times=1))
    comparison.act(PassTime(steps=40, swept=True, lost_claims=False))
    comparison.act(Switch("configure", "line", changes=(("keep_ms", 300_000),), times=1))
    comparison.act(PassTime(steps=-3, swept=False, lost_claims=False))

    comparison.act(Sweep("sweep", "line", limit=200, number=1))

    comparison.end()
    assert comparison.totals["trimmed"] == 1


@pytest.mark.one_server
def test_a_purge_that_is_repeated_later_reports_its_first_jobs(machine: type[EngineMachine]) -> None:
    comparison = machine.comparison
    comparison.begin()
    comparison.act(Enqueue("line", (Order(),), times=1))
    comparison.act(Purge("line", pick=0, times=1))
    comparison.act(PassTime(steps=2, swept=False, lost_claims=False))

    comparison.act(Purge("line", pick=0, times=1))

    comparison.end()
    assert comparison.totals["purged"] == 1


@pytest.mark.one_server
@pytest.mark.parametrize("steps", [1, 2])
@pytest.mark.parametrize(("first", "second"), [(0.05, 0.1), (0.1, 0.05)])
def test_a_new_rate_keeps_the_tokens_of_the_old_one(machine: type[EngineMachine], first, second, steps) -> None:
    claim = Exchange("line", "w1", woken=False, want=2, lease_ms=120_000, endings=(), times=1)
    comparison = machine.comparison
    comparison.begin()
    comparison.act(Enqueue("line", (Order(),) * 4, times=1))
    comparison.act(Switch("configure", "line", changes=(("burst", 2), ("rate", first)), times=1))
    comparison.act(claim)
    comparison.act(PassTime(steps=steps, swept=False, lost_claims=False))

    comparison.act(Switch("configure", "line", changes=(("rate", second),), times=1))

    comparison.act(PassTime(steps=4, swept=False, lost_claims=False))
    comparison.act(claim)
    comparison.end()
    assert comparison.totals["claimed"] == 4


@pytest.fixture
def pauses(monkeypatch: pytest.MonkeyPatch) -> list[bool]:
    """Says for each of the next comparisons whether the step ends during it."""
    planned, entries = [], Clockwork.entries

    def entries_after_a_pause(clock: Clockwork):
        if planned and planned.pop(0):
            clock._step -= 1
        return entries(clock)

    monkeypatch.setattr(Clockwork, "entries", entries_after_a_pause)
    return planned


@pytest.mark.one_server
def test_an_example_is_repeated_after_a_pause_of_the_machine(machine: type[EngineMachine], pauses) -> None:
    pauses += [False, True]
    comparison = machine.comparison
    comparison.begin()

    for _ in range(2):
        comparison.act(Enqueue("line", (Order(),), times=1))

    comparison.end()
    assert (comparison.compared, comparison.totals["enqueued"], comparison.repeats >= 1) == (2, 2, True)


@pytest.mark.one_server
def test_an_example_fails_if_the_machine_pauses_in_every_repeat(machine: type[EngineMachine], pauses) -> None:
    pauses += [True] * 100
    machine.comparison.begin()

    with pytest.raises(LostStep):
        machine.comparison.act(Enqueue("line", (Order(),), times=1))


@pytest.mark.timeout(600)
@pytest.mark.one_server
@pytest.mark.slow
def test_whatever_is_called_the_engine_does_what_the_model_does(machine: type[EngineMachine]) -> None:
    explore(machine, 15, default_seed=853686099)


@pytest.mark.soak
@pytest.mark.timeout(4 * 3600)
def test_the_engine_does_what_the_model_does_in_2000_examples(machine: type[EngineMachine]) -> None:
    explore(machine, int(os.environ.get("LEASEFORGE_TEST_EXAMPLES") or 2000), default_seed=random.randrange(2**32))
