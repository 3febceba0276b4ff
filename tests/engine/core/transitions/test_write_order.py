"""Lua has no rollback: a call that must fail fails before its first write."""

import re
from typing import Any

import pytest

from leaseforge.core.transitions.claim.exchange import exchange_call
from leaseforge.core.transitions.settle.settlements import Outcome, Settlement
from leaseforge.model.errors import ScriptFault, WrongKeyType
from leaseforge.model.states import JobState
from leaseforge.store.call import Call
from leaseforge.store.sync_store import connect_sync
from tests.support.live_queue import LEASE_MS, LiveQueue
from tests.support.sample_calls import sample_calls

pytestmark = pytest.mark.slow

SETS = {str(state) for state in JobState}
WRITING = ("enqueue", "exchange", "renew", "sweep", "trim", "resume", "purge", "retry", "delete")
KEYS = [(script, name) for script in WRITING for name, _ in sample_calls()[script].keys]
# An exchange without its meta may still settle: its parts answer each on its own.
VITAL = [(script, name) for script, name in KEYS if name in SETS | {"meta"} and (script, name) != ("exchange", "meta")]


def a_job_in_every_state(live_queue: LiveQueue) -> tuple[str, str]:
    """Work for every transition; the id of a dead job, and of one that runs under an expired lease."""
    completed, cancelled, dead, retrying, lost, _ = live_queue.add_many(6)
    claimed = {job.id: job for job in live_queue.claim(6)}
    live_queue.settle(claimed[completed], Outcome.COMPLETE)
    live_queue.settle(claimed[cancelled], Outcome.CANCELLED)
    live_queue.settle(claimed[dead], Outcome.FAIL, error_kind="Broken", permanent="told_so")
    live_queue.settle(claimed[retrying], Outcome.FAIL, error_kind="Broken", delay_ms=60_000)
    scheduled = live_queue.add(delay_ms=60_000)
    live_queue.add_many(3)
    live_queue.age("completed", [completed], 10 * 86_400_000)
    live_queue.expire(lost)
    live_queue.make_due(scheduled, retrying)
    return dead, lost


def everything(live_queue: LiveQueue) -> dict[bytes, bytes]:
    keys = sorted(live_queue.raw.keys("*"))
    pipeline = live_queue.raw.pipeline()
    for key in keys:
        pipeline.dump(key)
    return dict(zip(keys, pipeline.execute(), strict=True))


def put_aside(live_queue: LiveQueue, name: str) -> None:
    """Another program's key stands where the queue's key was."""
    if live_queue.raw.exists(live_queue.key(name)):
        live_queue.raw.rename(live_queue.key(name), f"aside:{live_queue.key(name)}")
    live_queue.raw.set(live_queue.key(name), b"foreign")


def put_back(live_queue: LiveQueue, name: str) -> None:
    live_queue.raw.delete(live_queue.key(name))
    if live_queue.raw.exists(f"aside:{live_queue.key(name)}"):
        live_queue.raw.rename(f"aside:{live_queue.key(name)}", live_queue.key(name))


def call_of(script: str, live_queue: LiveQueue) -> Call[Any]:
    dead, lost = a_job_in_every_state(live_queue)
    token = live_queue.field(lost, "token") or ""
    return sample_calls(job_id=dead if script in ("retry", "delete") else lost, token=token)[script]


@pytest.mark.parametrize(("script", "name"), VITAL)
def test_a_foreign_key_among_the_queues_own_is_noticed_before_anything_is_written(
    live_queue: LiveQueue, script: str, name: str
) -> None:
    call = call_of(script, live_queue)
    put_aside(live_queue, name)
    before = everything(live_queue)

    with pytest.raises(WrongKeyType, match=re.escape(live_queue.key(name))):
        live_queue.run(call)

    assert everything(live_queue) == before
    put_back(live_queue, name)


@pytest.mark.slow
@pytest.mark.parametrize(("script", "name"), [pair for pair in KEYS if pair[1] in ("counts", "wake")])
def test_keys_that_only_count_or_wake_do_not_block_a_transition(live_queue: LiveQueue, script: str, name: str) -> None:
    call = call_of(script, live_queue)
    kept = live_queue.raw.dump(live_queue.key("counts"))
    put_aside(live_queue, name)
    before = everything(live_queue)

    live_queue.run(call)

    if script != "resume":
        assert everything(live_queue) != before
    put_back(live_queue, name)
    live_queue.raw.delete(live_queue.key("counts"))
    live_queue.raw.restore(live_queue.key("counts"), 0, kept)
    held = sum(len(live_queue.snapshot().sets[state]) for state in SETS - {"deleted"})
    live_queue.raw.hset(live_queue.key("counts"), mapping={"enqueued": held, "purged": 0, "trimmed": 0, "deleted": 0})


def test_a_job_runs_although_the_list_of_job_types_is_damaged(live_queue: LiveQueue) -> None:
    job_id = live_queue.add()
    put_aside(live_queue, "types")

    live_queue.settle(live_queue.claim_one(), Outcome.COMPLETE)

    put_back(live_queue, "types")
    assert live_queue.state(job_id) is JobState.COMPLETED


@pytest.mark.one_server
def test_a_command_that_is_not_allowed_is_never_passed_over(live_queue: LiveQueue) -> None:
    """Without rights to look at the wake list every worker would sleep for ever, and nothing would say so."""
    job_id = live_queue.add()
    claimed = live_queue.claim_one()
    live_queue.raw.execute_command("ACL", "SETUSER", "narrow", "on", "nopass", "~*", "+@all", "-llen")
    call = exchange_call(
        live_queue.name,
        run_id="w1",
        number=99,
        lease_ms=LEASE_MS,
        want=0,
        settlements=[Settlement(job_id, claimed.token, Outcome.RELEASE)],
    )

    with (
        connect_sync(live_queue.url.replace("redis://", "redis://narrow:any@")) as store,
        pytest.raises(ScriptFault, match=r"NOPERM|permission|can't run"),
    ):
        store.run(call)

    live_queue.raw.execute_command("ACL", "DELUSER", "narrow")
    assert live_queue.state(job_id) is JobState.READY


def test_a_part_of_an_exchange_that_fails_takes_nothing_from_the_others(live_queue: LiveQueue) -> None:
    ids = live_queue.add_many(2)
    first = live_queue.claim_one()
    live_queue.raw.set(live_queue.key("claim:w1"), b"foreign")  # the claim cannot read what it claimed last
    call = exchange_call(
        live_queue.name,
        run_id="w1",
        number=99,
        lease_ms=LEASE_MS,
        want=1,
        settlements=[Settlement(first.id, first.token, Outcome.COMPLETE)],
    )

    with pytest.raises(ScriptFault, match="claim failed in queue line"):
        live_queue.run(call)

    assert live_queue.state(ids[0]) is JobState.COMPLETED
    assert live_queue.state(ids[1]) is JobState.READY
    live_queue.raw.delete(live_queue.key("claim:w1"))
    assert [job.id for job in live_queue.run(call).claimed] == [ids[1]]
