"""In a guarded queue, a worker runs only the tasks that belong there."""

import pytest
from structlog.testing import capture_logs

from leaseforge import Client, JobFailed, Steps, Worker, named_job, task
from leaseforge.model.errors import SettingsError
from leaseforge_worker.queue_guards import QueueGuard, parse_guards
from tests.worker import isolated_tasks


@task(queue="mail")
def send() -> None: ...


@task(queue="payments")
def refund() -> None: ...


@task
async def render() -> None: ...


@pytest.mark.parametrize(
    ("guards", "job_type", "queue", "may_run"),
    [
        ("", "refund", "mail", True),
        ("mail", "send", "mail", True),
        ("mail", "refund", "mail", False),
        ("mail", "render", "mail", False),
        ("mail", "parses", "mail", False),
        ("mail", "refund", "mail.bulk", True),
        ("mail.*", "send", "mail.bulk", False),
        ("mail.*=send", "send", "mail.bulk", True),
        ("mail.*=send", "refund", "mail.bulk", False),
        ("mail=render,mail=refund", "refund", "mail", True),
        ("*,mail=render", "render", "mail", True),
        ("*,mail=render", "render", "payments", False),
        ("*", "render", "default", True),
    ],
)
async def test_task_runs_where_it_is_declared_or_allowed(running, guards, job_type, queue, may_run):
    runner = running(send, refund, render, isolated_tasks.parses, guarded_queues=parse_guards(guards))

    settlement = await runner.settlement(job_type, queue=queue)

    assert (settlement.permanent, settlement.error_kind) == (("", "") if may_run else ("wrong_queue",) * 2)


def test_worker_warns_of_guards_that_may_be_misspelled(redis_url):
    guards = "mail,pay*,shop.*=render,bulk=send,mial,mail=rendr,refund,mial=send"

    with (
        capture_logs() as lines,
        Worker([send, refund, render], redis_url=redis_url, queues="mail,bulk", guarded_queues=guards) as worker,
    ):
        worker.run_until_idle()

    warned = [line["guard"] for line in lines if line["event"] == "guard_unknown"]
    assert warned == ["mial", "mail=rendr", "refund", "mial=send"]


def test_refused_job_is_dead_at_once_also_as_a_child_and_after_a_retry(redis_url):
    runs = []

    @task(queue="payments")
    def pay() -> None:
        runs.append("paid")

    @task(queue="mail")
    def parent() -> None:
        Steps().call("pay", pay.using(queue="mail").job())

    with Client(redis_url) as client, Worker([pay, parent], redis_url=redis_url, guarded_queues=["mail"]) as worker:
        job = client.enqueue(named_job("pay", queue="mail", max_attempts=5))
        with pytest.raises(JobFailed, match="add mail=pay to --guarded-queues") as failed:
            client.result(job, timeout=30)
        client.retry(job)
        with pytest.raises(JobFailed, match="wrong_queue"):
            client.result(client.enqueue(parent.job()), timeout=30)
        worker.run_until_idle()

        assert (client.job(job).reason, client.job(job).attempts, runs) == ("wrong_queue", 2, [])
        assert "payments" not in str(failed.value)


def test_spaces_and_line_ends_are_ignored():
    assert parse_guards(" mail ,\r\nshop.* = render\n") == (QueueGuard("mail"), QueueGuard("shop.*", "render"))


@pytest.mark.parametrize(
    "text",
    [
        *("mail,", "mail shop", "*.bulk", "ma?l", "=send", "mail=", "mail=*", "mail=a b", "mail=a=b"),
        pytest.param("a," * 2000 + "a", id="too many"),
    ],
)
def test_unclear_guard_is_refused(text):
    with pytest.raises(SettingsError, match="guarded_queues"):
        Worker([send], guarded_queues=text)
