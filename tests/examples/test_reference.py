"""The examples of the reference run as printed, and do what their comments and tables say."""

import json
from collections.abc import Iterator
from contextlib import closing
from datetime import UTC, datetime
from decimal import Decimal

import pytest

from leaseforge import BadInput, Client, JobState, Schedule, Steps, TaskError, Worker, task
from leaseforge.client.default import redirect_to
from leaseforge.testing import run_task
from tests.support.docs import ROOT, run_python, sources


@pytest.fixture
def client(redis_url: str) -> Iterator[Client]:
    """Also sends the jobs of the examples to the test's Redis."""
    with redirect_to(redis_url), Client() as client:
        yield client


def test_task_rules():
    page = run_python("reference/tasks.md")

    assert run_task(page["rename"].job(7, "Ada")).state is JobState.COMPLETED
    assert run_task(page["greet"].job()).result == "Hello, world"
    assert run_task(page["update_user"].job(page["Changes"](name="Ada"))).result == {"name": "Ada"}


def test_job_by_name_of_the_task_rules_gets_the_options_of_its_task(client):
    page = run_python("reference/tasks.md")

    with Worker([page["reindex"]]):
        client.pause("search")
        page["request_reindex"](client)
        with pytest.raises(BadInput, match="unique"):
            client.enqueue("reindex", {"shop": "Acme"})

    assert [(job.queue, job.key) for job in client.jobs("type:reindex")] == [("search", "Acme")]
    assert not page["reindex"].enqueue("ACME").created


def test_decimal_of_the_task_rules_needs_its_annotation(client):
    page = run_python("reference/tasks.md")
    invoice = {"total": Decimal("9.90")}

    @task
    def unannotated():
        return invoice

    annotated_job, unannotated_job = page["book"].enqueue(invoice, {"note": "paid"}), unannotated.enqueue()
    Worker([page["book"], unannotated]).run_until_idle()

    assert annotated_job.result(timeout=5) == invoice
    with pytest.raises(TaskError):
        unannotated_job.result(timeout=5)
    with pytest.raises(BadInput, match="fee"):
        page["book_twice"]()


def test_retries_of_the_task_rules():
    page = run_python("reference/tasks.md")

    switched = run_task(page["send_sms"].job("555"))

    assert (switched.retry_in, json.loads(switched.next_payload)) == (30, {"number": "555", "provider": "backup"})
    assert run_task(page["try_sms"].job("555")).state is JobState.RETRYING


@pytest.mark.slow
def test_loop_of_the_task_rules_stops_at_a_safe_point_and_cleans_up(client, capsys):
    export = run_python("reference/tasks.md")["export"]
    job = export.using(max_attempts=1).enqueue(1000)

    Worker([export]).run_until_idle()

    assert client.job(job).error.kind == "timeout"
    assert "cleaned up" in capsys.readouterr().out.splitlines()


def test_step_rules(client, capsys):
    page = run_python("reference/steps.md")
    names = ["ignores_result", "uses_result", "quote", "ship", "reserve_seat"]
    jobs = {name: page[name].enqueue() for name in names}
    lowest = page["lowest_price"].enqueue(["acme", "globex"])

    Worker([page[name] for name in [*names, "lowest_price"]]).run_until_idle(skip_delays=True)

    ended = {name: client.job(job) for name, job in jobs.items()}
    assert {name: job.reason for name, job in ended.items() if job.state != "completed"} == {"uses_result": "bad_step"}
    assert (lowest.result(timeout=5), jobs["quote"].result(timeout=5), jobs["ship"].result(timeout=5)) == (
        4,
        "yesterday's",
        "gave up",
    )
    assert ended["ship"].attempts == 3
    printed = [line for line in capsys.readouterr().out.splitlines() if line in ("leaving", "released")]
    assert printed == ["leaving", "leaving", "released"]


def test_loop_of_the_step_rules_charges_each_customer_once():
    page, unpaid, charged = run_python("reference/steps.md"), ["ada", "ben"], []

    def charge(customer: str) -> None:
        unpaid.remove(customer)
        charged.append(customer)

    page.update(find_unpaid=unpaid.copy, charge=charge)

    assert (run_task(page["charge_all"].job()).state, charged) == (JobState.COMPLETED, ["ada", "ben"])


def test_children_of_the_step_rules(client):
    page = run_python("reference/steps.md")
    names = ["invert_all", "render_list", "render_dict"]
    inverted, by_list, by_dict = (page[name].enqueue() for name in names)

    Worker([page[name] for name in [*names, "invert", "render"]]).run_until_idle()

    assert inverted.result(timeout=5) == [0.5, None]
    assert client.job(by_list).reason == "bad_step"
    assert by_dict.result(timeout=5) == {1: 1, 2: 2}


@pytest.mark.slow
@pytest.mark.parametrize(
    ("later_list", "expected"),
    [
        ("CAB", "CAB"),
        ("AB", "bad_step"),
        ("ABCD", "bad_step"),
        ("BAD", "bad_step"),
        ("DEF", "bad_step"),
        ("ADC", "bad_step"),
    ],
)
def test_table_of_changed_lists(client, later_list, expected):
    lists = iter(["ABC", later_list])

    @task
    def echo(letter: str) -> str:
        return letter

    @task
    def parent() -> str:
        return "".join(Steps().map("all", [echo.job(letter) for letter in next(lists)]))

    job = parent.enqueue()
    Worker([parent, echo]).run_until_idle()

    assert (client.job(job).reason or job.result(timeout=5)) == expected


def test_late_write_of_the_guarantees_is_refused():
    page = run_python("reference/guarantees.md")

    run_task(page["set_stock"].job("lamp", 5), fence=2)
    run_task(page["set_stock"].job("lamp", 9), fence=1)

    with closing(page["database"]) as database:
        assert database.execute("SELECT count FROM stock").fetchall() == [(5,)]


def test_schedule_rules():
    page = run_python("reference/schedules.md")

    assert [str(run.time()) for run in (page["spring"], *page["autumn"])] == ["03:00:00", "02:30:00", "02:30:00"]


@pytest.mark.parametrize(
    ("cron", "days"),
    [
        ("0 0 * * 7", [6, 13, 20]),
        ("0 0 * * mon-fri", [2, 3, 4]),
        ("0 0 13 * 5", [4, 11, 13]),
        ("0 0 L * *", [31, 28, 31]),
        ("0 0 * * 1#2", [14, 11, 11]),
    ],
)
def test_table_of_cron_expressions(cron, days):
    runs = Schedule(cron).next_runs(3, after=datetime(2030, 1, 1, tzinfo=UTC))

    assert f"| `{cron}` |" in (ROOT / "docs/reference/schedules.md").read_text("utf-8")
    assert [run.day for run in runs] == days


def test_expiry_of_the_client_rules(client):
    page = {}

    exec(sources("reference/client.md", "python")[0], page)

    page["client"].close()
    assert (page["job"].expires_at - page["job"].created_at).total_seconds() == 360
