"""The default client, which `task.enqueue` uses."""

import asyncio
import gc
import os
import weakref
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from datetime import date

import pytest

from leaseforge import (
    BadInput,
    Client,
    Context,
    JobFailed,
    StoreUnavailable,
    Worker,
    configure,
    current_context,
    default_client,
    task,
)
from leaseforge.client.default import redirect_to
from leaseforge.client.url import DEV_REDIS_FOLDER, find_redis_url


@task
def next_day(day: date, days: int = 1) -> date:
    return date.fromordinal(day.toordinal() + days)


@task(max_attempts=1)
async def divide(ctx: Context, by: int = 4) -> float:
    return 1 / by


@task(queue="elsewhere")
def note(text: str) -> None: ...


def leave_note() -> None:
    note.enqueue(current_context().job.type)


async def leave_note_async() -> None:
    await note.aenqueue(current_context().job.type)


@pytest.fixture(autouse=True)
def _unconfigured() -> Iterator[None]:
    yield
    configure()


def test_both_kinds_of_task_enqueue_and_wait_for_results(redis_url: str) -> None:
    async def run_async() -> date:
        return await (await next_day.aenqueue(date(2030, 1, 1), days=2)).aresult(timeout=30)

    configure(url=redis_url)

    with Worker([next_day, divide]):
        assert next_day.enqueue(date(2030, 1, 1)).result(timeout=30) == date(2030, 1, 2)
        assert asyncio.run(run_async()) == date(2030, 1, 3)
        assert divide.enqueue().result(timeout=30) == 0.25
        assert default_client().result(default_client().enqueue(divide), timeout=30) == 0.25
        with pytest.raises(JobFailed, match="ZeroDivisionError"):
            divide.enqueue(0).result(timeout=30)
    assert default_client().job(divide.using(priority=3).enqueue(2, tags=["half"])).priority == 3


def test_event_loops_work_at_once_and_leave_no_connection_open(redis_url: str) -> None:
    async def enqueue_some(_: int) -> None:
        await asyncio.gather(*(note.aenqueue("hello") for _ in range(3)))

    configure(url=redis_url)

    with ThreadPoolExecutor(4) as threads:
        list(threads.map(lambda number: asyncio.run(enqueue_some(number)), range(8)))

    assert default_client().count_jobs("type:note").total == 24
    configure()
    gc.collect()  # an open connection would warn, which fails the test


@pytest.mark.filterwarnings("ignore::ResourceWarning")
def test_a_loop_that_the_program_drops_without_closing_it_is_freed(redis_url: str) -> None:
    configure(url=redis_url)
    loop = asyncio.new_event_loop()
    loop.run_until_complete(note.aenqueue("hello"))
    reference = weakref.ref(loop)

    del loop
    gc.collect()

    assert reference() is None


@pytest.mark.filterwarnings("ignore:.*fork.*:DeprecationWarning")
def test_parent_and_child_of_a_fork_both_enqueue(redis_url: str) -> None:
    configure(url=redis_url)
    with asyncio.Runner() as runner:
        note.enqueue("before")
        runner.run(note.aenqueue("before"))

        if (child := os.fork()) == 0:
            try:
                note.enqueue("child")
                asyncio.run(note.aenqueue("child"))
                configure(url=redis_url)
            finally:
                os._exit(0)
        os.waitpid(child, 0)
        note.enqueue("after")
        runner.run(note.aenqueue("after"))

    assert default_client().count_jobs("type:note").total == 6


@pytest.mark.slow
def test_a_task_enqueues_to_the_redis_of_its_worker(redis_url: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("LEASEFORGE_REDIS_URL", "not a URL")
    tasks = [
        task(name=f"{function.__name__}.{isolate}", isolate=isolate, max_attempts=1)(function)
        for function in (leave_note, leave_note_async)
        for isolate in (False, True)
    ]
    with Client(redis_url) as client:
        client.enqueue_many(each.job() for each in tasks)

        Worker(tasks, redis_url=redis_url, concurrency=1).run_until_idle()

        notes = {client.job(job.id).payload for job in client.jobs("type:note")}
    assert notes == {f'{{"text":"{each.name}"}}'.encode() for each in tasks}


def test_a_test_url_comes_before_configure_and_that_before_the_environment(monkeypatch: pytest.MonkeyPatch) -> None:
    def used() -> tuple[str, str]:  # neither connects
        return find_redis_url()[-1], str(default_client().store.address)[-1]

    monkeypatch.setenv("LEASEFORGE_REDIS_URL", "redis://127.0.0.1:1/1")
    configure()
    assert used() == ("1", "1")
    with redirect_to("redis://127.0.0.1:1/3"):
        configure(url="redis://127.0.0.1:1/2")
        assert used() == ("3", "3")
    assert used() == ("2", "2")
    with pytest.raises(BadInput):
        configure(url="http://127.0.0.1:1")
    assert used() == ("2", "2")


@pytest.mark.parametrize("enqueue", [note.enqueue, lambda text: asyncio.run(note.aenqueue(text))])
@pytest.mark.parametrize("has_url", [False, True])
def test_enqueue_without_redis_says_how_to_choose_one(
    enqueue: Callable[[str], object],
    has_url: bool,
    tmp_path_factory: pytest.TempPathFactory,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.chdir(tmp_path_factory.mktemp("dev"))
    DEV_REDIS_FOLDER.mkdir(parents=True)  # `leaseforge dev` has run here
    monkeypatch.delenv("LEASEFORGE_REDIS_URL", raising=False)
    if has_url:
        monkeypatch.setenv("LEASEFORGE_REDIS_URL", find_redis_url())
    configure(timeout=0.01)

    with pytest.raises(StoreUnavailable) as raised:
        enqueue("hello")

    assert ("leaseforge dev" in "".join(getattr(raised.value, "__notes__", ()))) is not has_url
