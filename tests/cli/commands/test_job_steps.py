"""Steps from the command line."""

import pytest

from leaseforge.core.transitions.settle.settlements import Outcome
from leaseforge.model.steps import StepKind
from leaseforge_cli.exit_codes import ExitCode
from tests.support.live_queue import LiveQueue
from tests.support.steps import save, start, steps_of, suspend


@pytest.mark.slow
def test_steps_are_listed_and_a_signal_is_sent(run, api):
    with LiveQueue(api.redis_url, "cli.signalled") as queue:
        job = start(queue)
        save(queue, job, "charge", b'{"password": "hunter2"}')
        suspend(queue, job, StepKind.SIGNAL, "picked up")

    assert "scheduled (signal)" in run("jobs", "list", "--queue", queue.name).out
    _, charge, wait = run("jobs", "steps", job.id).out.splitlines()
    assert charge.split() == ["1", "charge", "run", "done", "5ms", "-"]
    assert wait.split()[:5] == ["2", "picked", "up", "signal", "waiting"]
    assert '{"password":"[masked]"}' in run("jobs", "steps", job.id, "1").out

    assert run("jobs", "signal", job.id, "picked up", "-", stdin=b"false\n").code == 0
    assert run("jobs", "signal", job.id, "picked up").code == ExitCode.CONFLICT
    assert run("jobs", "steps", job.id, "2").out.split()[-2:] == ["value", "false"]


@pytest.mark.parametrize(("verb", "step"), [("retry", "2"), ("requeue", "ship")])
def test_a_job_is_retried_from_a_number_or_a_name(run, api, verb, step):
    with LiveQueue(api.redis_url, f"cli.{verb}-from") as queue:
        job = start(queue)
        for name in ("charge", "ship"):
            save(queue, job, name)
        queue.settle(job, Outcome.FAIL, max_attempts=1)

        assert run("jobs", verb, job.id, "--from-step", step).code == 0
        assert list(steps_of(queue, job.id)) == ["charge"]


@pytest.mark.parametrize("verb", ["approve", "reject"])
def test_approvals_are_found_and_decided(run, api, verb):
    with LiveQueue(api.redis_url, f"cli.{verb}") as queue:
        asking, sleeping = start(queue), start(queue)
        save(queue, asking, "charge")
        suspend(queue, asking, StepKind.APPROVAL)
        suspend(queue, sleeping, StepKind.SLEEP)
        listed = run("jobs", "list", f"queue:{queue.name} state:approval").out

        answered = run("jobs", verb, sleeping.id, asking.id, "--reason", "checked")

        assert (asking.id in listed, sleeping.id in listed) == (True, False)
        assert (asking.id in answered.out, "has no approval" in answered.err) == (True, True)
        decision = steps_of(queue, asking.id)["wait"].approval
        assert (decision.approved, decision.reason) == (verb == "approve", "checked")
        assert run("jobs", verb, asking.id).code == ExitCode.CONFLICT
        assert run("jobs", verb, asking.id, "--step", "2", "--reason", "checked").code == 0


@pytest.mark.parametrize(
    ("kind", "advice"),
    [
        (StepKind.SIGNAL, "it waits for the signal 'paid'. Send it with `leaseforge jobs signal`"),
        (StepKind.SLEEP, "it sleeps at step 'week 1'"),
    ],
)
def test_approving_another_kind_of_wait_says_what_the_job_waits_for(run, api, kind, advice):
    with LiveQueue(api.redis_url, f"cli.approve-{kind}") as queue:
        job = start(queue)
        suspend(queue, job, kind, "week 1", signal="paid")

        answered = run("jobs", "approve", job.id)

    assert (answered.code, advice in answered.err) == (ExitCode.NOT_FOUND, True)


def test_a_wait_is_skipped_only_after_a_confirmation(run, api):
    with LiveQueue(api.redis_url, "cli.skipped") as queue:
        job = start(queue)
        suspend(queue, job, StepKind.SIGNAL)

        assert run("jobs", "skip", job.id).code != 0
        assert not steps_of(queue, job.id)["wait"].is_skipped
        assert run("jobs", "skip", job.id, "--yes").code == 0
        assert steps_of(queue, job.id)["wait"].is_skipped
