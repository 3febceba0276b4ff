"""The Python blocks of each guide run as one program, and do what the guide says."""

import asyncio
import inspect
from collections.abc import Iterator
from contextlib import asynccontextmanager
from datetime import date

import httpx
import pytest

from leaseforge import Client, JobState, Worker, task
from leaseforge.client import eager_mode
from leaseforge.client.default import redirect_to
from leaseforge.testing import run_task
from tests.support.docs import run_python, sources


@pytest.fixture
def client(redis_url: str) -> Iterator[Client]:
    """Also sends the jobs of the guides to the test's Redis."""
    with redirect_to(redis_url), Client() as client:
        yield client


def test_tasks_guide(client):
    guide = run_python("guides/tasks.md")
    http = httpx.AsyncClient(transport=httpx.MockTransport(lambda request: httpx.Response(204)))
    pickup = guide["book_pickup"].job(guide["Address"]("Main St 1", "Leeds"), date(2030, 1, 31))

    assert run_task(pickup).result == "Leeds on Thursday"
    assert len(run_task(guide["print_all"].job([7, 8])).log) == 2
    assert run_task(guide["check_link"].job("https://example.com"), state=http).result == 204
    assert run_task(guide["add"].job(2, 3)).result == 5

    guide["confirm_order"].enqueue(7)
    Worker([guide["confirm_order"], guide["print_label"]], app=guide["app"]).run_until_idle()

    [label] = client.jobs("type:print_label")
    assert client.result(label.id) == "printed 2 labels for order 7"


@pytest.mark.parametrize(
    ("status", "state"),
    [(200, JobState.COMPLETED), (410, JobState.DEAD), (429, JobState.RETRYING), (500, JobState.RETRYING)],
)
def test_tasks_guide_retries_by_status(status, state, monkeypatch):
    monkeypatch.setattr(httpx, "post", lambda url, **_: httpx.Response(status, request=httpx.Request("POST", url)))

    assert run_task(run_python("guides/tasks.md")["notify"].job("https://example.com", 7)).state is state


def test_tasks_guide_marks_failed_and_cancelled_documents(client):
    guide = run_python("guides/tasks.md")
    guide["ingest"].enqueue(1)
    client.cancel(guide["ingest"].enqueue(2))

    Worker([guide["ingest"]]).run_until_idle()

    assert guide["statuses"] == {1: "failed", 2: "cancelled"}


def test_tasks_guide_stores_the_jobs_of_every_page(client, monkeypatch):
    def get(url, params, **_):
        return httpx.Response(200, json=[[7, 8], [9], []][params["page"] - 1], request=httpx.Request("GET", url))

    monkeypatch.setattr(httpx, "get", get)
    guide = run_python("guides/tasks.md")

    guide["import_orders"].enqueue("https://example.com")
    Worker([guide["import_orders"], guide["print_label"]]).run_until_idle()

    assert len(list(client.jobs("type:print_label state:completed"))) == 3
    assert run_task(guide["print_all"].job([7]), cancelled=True).state is JobState.CANCELLED


def test_client_guide(client, capsys):
    tasks, separator, first_calls = sources("guides/client.md", "python")[0].partition("\njob = ")
    guide = {}
    exec(tasks, guide)

    with Worker([guide["charge"]]):
        exec(separator + first_calls, guide)
    for source in sources("guides/client.md", "python")[1:]:
        exec(source, guide)
    guide["client"].close()

    assert {"completed", "pay-7", "completed None"} <= set(capsys.readouterr().out.splitlines())
    assert client.count_jobs("type:charge").total == 102
    assert client.count_jobs("type:send_receipt state:cancelled").total == 3


def test_workers_guide(client, capsys):
    run_python("guides/workers.md", is_script=True)

    assert "5" in capsys.readouterr().out.splitlines()


def test_eager_mode_in_the_testing_guide(monkeypatch):
    monkeypatch.setattr(eager_mode, "mode", False)

    run_python("guides/testing.md")["test_an_order_is_confirmed_at_once"]()


def test_testing_guide(client, redis_url):
    guide = run_python("guides/testing.md")

    guide["test_an_order_is_confirmed"]()
    guide["test_an_order_without_an_address_fails"]()
    guide["test_a_delayed_order_is_confirmed"](redis_url)


async def test_fixture_of_the_testing_guide_runs_tasks_on_the_loop_of_the_test(client, redis_url):
    loops = []

    @task
    async def confirm_order(order: int, email: str) -> str:
        loops.append(asyncio.get_running_loop())
        return f"confirmed {order}"

    guide = run_python("guides/testing.md")
    guide["confirm_order"] = confirm_order
    fixture = asynccontextmanager(inspect.unwrap(guide["worker"]))

    async with fixture(redis_url) as worker:
        await guide["test_an_order_is_confirmed_in_asyncio"](worker)

    assert loops == [asyncio.get_running_loop()]


def test_duplicates_guide(client):
    run_python("guides/duplicates.md")

    assert client.count_jobs("").by_type == {"send_receipt": 2, "export_orders": 2, "reindex": 1, "book": 2}


def test_schedules_guide(client):
    guide = run_python("guides/schedules.md")

    guide["subscribe"]("acme", "Asia/Tokyo")
    guide["subscribe"]("ada", "UTC")
    guide["unsubscribe"]("ada")

    assert [(schedule.name, schedule.queue) for schedule in client.schedules()] == [("digest:acme", "mail")]
    assert run_task(guide["nightly"].job()).state is JobState.COMPLETED


def test_fairness_guide(client):
    run_python("guides/fairness.md")

    assert [client.count_jobs(f"queue:payments key:{key}").total for key in ("acme", "ada")] == [3, 1]
    assert [job.ordered for job in client.jobs("queue:events")] == [True] * 3
    assert {job.cost for job in client.jobs("queue:llm")} == {503, 3000}


def test_troubleshooting_guide(client, capsys):
    run_python("guides/troubleshooting.md")["explain"](client.enqueue("send", queue="mail").id)

    assert "mail ready None None None" in capsys.readouterr().out.splitlines()
