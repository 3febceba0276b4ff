"""A job whose `Retry` has no effect is dead. A task that names `Retry` may handle it."""

import asyncio
import contextlib
import sys
import time
from concurrent.futures import InterpreterPoolExecutor, ThreadPoolExecutor
from contextvars import copy_context
from threading import Barrier
from types import FunctionType

import pytest

import leaseforge
from leaseforge import AsyncSteps, Client, Continue, Retry, Steps, Worker, task
from leaseforge import Retry as TryLater
from leaseforge.testing import EagerClient, run_task
from tests.support import eventually, eventually_sync

EXPECTED = (OSError, Retry)


def fail(error):
    raise error


class RateLimited(Retry):
    def __init__(self):
        super().__init__(after=60)


def waits_briefly():
    raise Retry(after=5)


async def call_busy_api():
    await asyncio.sleep(0)
    raise Retry(after=5)


def suppresses_retry():
    with contextlib.suppress(Exception):
        raise Retry(after=5)


def suppresses_a_helpers_retry():
    with contextlib.suppress(Exception):
        waits_briefly()


async def swallows_a_coroutines_retry():
    with contextlib.suppress(Exception):
        await call_busy_api()


def keeps_a_helpers_retry():
    try:
        waits_briefly()
    except (OSError, Exception) as error:
        return repr(error)


async def ignores_gathered_errors():
    with contextlib.suppress(Exception):
        await asyncio.gather(call_busy_api())


async def ignores_errors_after_a_wait():
    [done], _ = await asyncio.wait([asyncio.create_task(call_busy_api())])
    with contextlib.suppress(Exception):
        done.result()


def ignores_a_futures_error():
    with ThreadPoolExecutor() as pool, contextlib.suppress(Exception):
        pool.submit(copy_context().run, waits_briefly).result()


def catches_retry_and_continues():
    suppresses_retry()
    return Continue()


def catches_retry_and_waits():
    suppresses_retry()
    Steps().sleep("nap", 1)


def passes_retry_on_too_late():
    try:
        with contextlib.suppress(Exception):
            waits_briefly()
    except Retry:
        raise
    except OSError:
        return "offline"


def guards_only_the_first_call():
    try:
        time.time()
    except leaseforge.Retry, leaseforge.PermanentFailure:
        raise
    except Exception:
        return "no clock"
    with contextlib.suppress(Exception):
        waits_briefly()


def raises_the_class_with_a_cause():
    with contextlib.suppress(Exception):
        raise Retry from OSError


def reports_the_class():
    try:
        waits_briefly()
    except Exception:
        cls, _, _ = sys.exc_info()
        return cls.__name__


async def inspects_gathered_results():
    results = await asyncio.gather(call_busy_api(), call_busy_api(), return_exceptions=True)
    return [isinstance(result, Retry) for result in results]


def inspects_a_future():
    with ThreadPoolExecutor() as pool:
        return isinstance(pool.submit(copy_context().run, waits_briefly).exception(), Retry)


def ignores_a_pool_without_variables():
    with ThreadPoolExecutor() as pool:
        pool.submit(waits_briefly)


def swallows_inside_a_pool():
    with ThreadPoolExecutor() as pool:
        pool.submit(suppresses_retry).result()


async def log_and_raise(call):
    try:
        await call()
    except Retry:
        time.time()
        raise


async def gathers_a_retry_that_was_only_logged():
    await asyncio.gather(log_and_raise(call_busy_api), return_exceptions=True)


async def gathers_the_retry_of_a_thread():
    await asyncio.gather(log_and_raise(lambda: asyncio.to_thread(waits_briefly)), return_exceptions=True)


async def gathers_a_direct_call():
    await asyncio.gather(task(call_busy_api)(), return_exceptions=True)


async def run_group(call):
    try:
        async with asyncio.TaskGroup() as group:
            group.create_task(call())
    except* Retry:
        raise


async def swallows_a_group():
    try:
        await run_group(call_busy_api)
    except* Exception:
        time.time()


def swallows_below_a_handler_of_groups():
    try:
        suppresses_retry()
    except* Retry:
        time.time()


async def gathers_below_a_handler_of_groups():
    try:
        await run_group(inspects_gathered_results)
    except* Retry:
        time.time()


def wraps_a_retry_and_ignores_that():
    def call():
        try:
            waits_briefly()
        except Exception as error:
            raise OSError from error

    with contextlib.suppress(OSError):
        call()


def handles_all_but_the_first():
    suppresses_retry()
    for _ in range(20):
        handles_retry()


def handles_all_futures_but_one():
    with ThreadPoolExecutor(1) as pool:
        futures = [pool.submit(waits_briefly) for _ in range(30)]
    for future in futures[:10] + futures[11:]:
        with contextlib.suppress(Retry):
            future.result()


async def handles_a_gather(*calls):
    with contextlib.suppress(Retry):
        await asyncio.gather(*(calls or [call_busy_api() for _ in range(20)]))


async def call_busy_api_after(event):
    await event.wait()
    raise Retry(after=5)


async def handles_only_the_first_gather():
    background = asyncio.create_task(call_busy_api_after(event := asyncio.Event()))
    await handles_a_gather()
    event.set()
    await asyncio.gather(background, return_exceptions=True)


async def handles_only_the_second_gather():
    await asyncio.gather(call_busy_api(), return_exceptions=True)
    await handles_a_gather()


async def handles_only_one_gathered_call():
    await asyncio.gather(skip_if_busy(), call_busy_api(), return_exceptions=True)


def handles_only_one_call_of_a_map():
    with ThreadPoolExecutor() as pool:
        list(pool.map(lambda call: call(), [handles_retry, suppresses_retry]))


def handles_only_the_first_map():
    handles_a_map()
    with ThreadPoolExecutor() as pool:
        calls = pool.map(lambda _: waits_briefly(), [1])
    return bool(calls)


async def suppresses_a_group():
    with contextlib.suppress(Retry):
        await run_group(call_busy_api)


def forgets_raise():
    RateLimited()


def forgets_raise_under_except():
    with contextlib.suppress(Exception):
        Retry(after=5)


@pytest.mark.parametrize(
    ("body", "fix"),
    [
        (suppresses_retry, "`except Retry: raise`"),
        (suppresses_a_helpers_retry, "`except Retry: raise`"),
        (swallows_a_coroutines_retry, "`except Retry: raise`"),
        (keeps_a_helpers_retry, "`except Retry: raise`"),
        (ignores_gathered_errors, "`except Retry: raise`"),
        (ignores_errors_after_a_wait, "`except Retry: raise`"),
        (ignores_a_futures_error, "`except Retry: raise`"),
        (catches_retry_and_continues, "`except Retry: raise`"),
        (catches_retry_and_waits, "`except Retry: raise`"),
        (passes_retry_on_too_late, "`except Retry: raise`"),
        (guards_only_the_first_call, "`except Retry: raise`"),
        (raises_the_class_with_a_cause, "`except Retry: raise`"),
        (reports_the_class, "`except Retry: raise`"),
        (inspects_gathered_results, "stayed in a future"),
        (inspects_a_future, "stayed in a future"),
        (ignores_a_pool_without_variables, "stayed in a future"),
        (swallows_inside_a_pool, "`except Retry: raise`"),
        (gathers_a_retry_that_was_only_logged, "stayed in a future"),
        (gathers_the_retry_of_a_thread, "stayed in a future"),
        (gathers_a_direct_call, "stayed in a future"),
        (swallows_a_group, "`except Retry: raise`"),
        (swallows_below_a_handler_of_groups, "`except Retry: raise`"),
        (gathers_below_a_handler_of_groups, "stayed in a future"),
        (wraps_a_retry_and_ignores_that, "`except Retry: raise`"),
        (handles_all_but_the_first, "`except Retry: raise`"),
        (handles_all_futures_but_one, "stayed in a future"),
        (handles_only_the_first_gather, "stayed in a future"),
        (handles_only_the_second_gather, "stayed in a future"),
        (handles_only_one_gathered_call, "stayed in a future"),
        (handles_only_one_call_of_a_map, "`except Retry: raise`"),
        (handles_only_the_first_map, "stayed in a future"),
        (suppresses_a_group, "`except* Retry` around a TaskGroup"),
        (forgets_raise, "`raise Retry(...)`"),
        (forgets_raise_under_except, "`raise Retry(...)`"),
    ],
)
def test_job_whose_retry_has_no_effect_is_dead_at_once(body, fix):
    client, job = EagerClient(), task(body).job()

    result, eager = run_task(job), client.job(client.enqueue(job))

    assert (result.reason, eager.reason, eager.attempts) == ("bad_retry", "bad_retry", 1)
    assert fix in result.error.message


def test_only_the_step_that_swallows_a_retry_is_not_stored():
    async def slow():
        await asyncio.sleep(0.01)

    @task
    async def notify():
        steps = AsyncSteps()
        await asyncio.gather(steps.run("other", slow), steps.run("call", swallows_a_coroutines_retry))

    result = run_task(notify.job())

    assert (result.reason, [step.name for step in result.steps]) == ("bad_step", ["other"])
    assert "`except Retry: raise`" in result.error.message


def test_job_that_fails_after_it_has_caught_a_retry_is_retried():
    assert run_task(task(name="fails")(lambda: (suppresses_retry(), fail(OSError()))).job()).state == "retrying"


async def raises_a_gathered_retry():
    raise (await asyncio.gather(call_busy_api(), call_busy_api(), return_exceptions=True))[0]


async def gathers_steps():
    steps = AsyncSteps()
    await asyncio.gather(steps.run("a", call_busy_api), steps.run("b", call_busy_api), return_exceptions=True)


@pytest.mark.parametrize("body", [raises_a_gathered_retry, gathers_steps])
def test_one_retry_that_ends_the_attempt_stands_for_all(body):
    result = run_task(task(body).job())

    assert (result.state, result.retry_in) == ("retrying", 5)


def handles_retry():
    try:
        raise Retry
    except Retry:
        return "from the cache"


def handles_an_alias():
    try:
        raise TryLater
    except TryLater:
        return "from the cache"


def handles_a_tuple():
    with contextlib.suppress(*EXPECTED):
        raise RateLimited


def inspects_the_error():
    try:
        raise Retry
    except Exception as error:
        return isinstance(error, leaseforge.Retry)


def handles_a_helpers_retry():
    with contextlib.suppress(Retry):
        waits_briefly()


def call_or_skip(function, errors):
    try:
        function()
    except errors, OSError:
        return "skipped"


def gives_the_class_to_a_helper():
    return call_or_skip(waits_briefly, Retry)


def handles_a_local_import():
    from leaseforge import Retry

    other = OSError
    try:
        waits_briefly()
    except other, Retry:
        return "from the cache"


def gives_up_only_at_the_end(is_last=True):
    try:
        waits_briefly()
    except Retry:
        if not is_last:
            raise


def call_until_done(function):
    while True:
        with contextlib.suppress(Exception):
            return function()


def repeats_the_call_with_a_library():
    retrying = FunctionType(call_until_done.__code__, {"__name__": "tenacity", "contextlib": contextlib})
    calls = iter([waits_briefly, time.time])
    return retrying(lambda: next(calls)())


async def handles_a_group():
    try:
        async with asyncio.TaskGroup() as group:
            group.create_task(call_busy_api())
    except* Retry:
        pass


async def handles_the_group_of_a_thread():
    try:
        await run_group(lambda: asyncio.to_thread(waits_briefly))
    except* Retry:
        time.time()


async def skip_if_busy():
    with contextlib.suppress(Retry):
        await call_busy_api()


async def handles_each_gathered_call():
    await asyncio.gather(*(skip_if_busy() for _ in range(20)), return_exceptions=True)


def handles_each_future():
    with ThreadPoolExecutor() as pool:
        for future in [pool.submit(waits_briefly) for _ in range(20)]:
            with contextlib.suppress(Retry):
                future.result()


async def handles_a_gather_before_its_last_call_ends():
    late = asyncio.create_task(call_busy_api_after(event := asyncio.Event()))
    await handles_a_gather(call_busy_api(), late)
    event.set()
    await eventually(late.done)


async def handles_a_gather_of_calls_that_clean_up():
    async def call():
        try:
            await call_busy_api()
        except Retry:
            await asyncio.sleep(0)
            raise

    await handles_a_gather(*(call() for _ in range(20)))


async def handles_nested_gathers():
    async def page():
        await asyncio.gather(call_busy_api(), call_busy_api())

    await handles_a_gather(page(), page())


async def handles_a_gather_of_threads():
    calls = [asyncio.create_task(asyncio.to_thread(waits_briefly)) for _ in range(3)]
    await handles_a_gather(*calls)
    await eventually(lambda: all(call.done() for call in calls))


def handles_a_map():
    both_run = Barrier(2, timeout=60)
    with contextlib.suppress(Retry), ThreadPoolExecutor(2) as pool:
        list(pool.map(lambda _: (both_run.wait(), waits_briefly()), range(2)))


def uses_other_interpreters():
    with InterpreterPoolExecutor(1) as pool:
        return pool.submit(abs, -1).result()


def prepares_a_retry():
    later = Retry(after=5)
    if not time.time():
        raise later


def tolerates_a_failed_step():
    with contextlib.suppress(Exception):
        Steps().run("call", lambda: fail(Retry(max_attempts=1)))


@pytest.mark.parametrize(
    "body",
    [
        handles_retry,
        handles_an_alias,
        handles_a_tuple,
        inspects_the_error,
        handles_a_helpers_retry,
        gives_the_class_to_a_helper,
        handles_a_local_import,
        gives_up_only_at_the_end,
        repeats_the_call_with_a_library,
        handles_a_group,
        handles_the_group_of_a_thread,
        handles_each_gathered_call,
        handles_each_future,
        handles_a_gather,
        handles_a_gather_before_its_last_call_ends,
        handles_a_gather_of_calls_that_clean_up,
        handles_nested_gathers,
        handles_a_gather_of_threads,
        handles_a_map,
        pytest.param(uses_other_interpreters, marks=pytest.mark.slow),
        prepares_a_retry,
        tolerates_a_failed_step,
    ],
)
def test_deliberate_use_completes(body):
    result = run_task(task(body).job())

    assert (result.state, result.log) == ("completed", ())


@task
def thread():
    keeps_a_helpers_retry()


@task
async def coroutine():
    await swallows_a_coroutines_retry()


@task(isolate=True)
def child():
    keeps_a_helpers_retry()


@pytest.mark.slow
def test_each_kind_of_task_is_dead_on_a_worker_with_the_traceback_of_its_retry(redis_url):
    tasks = [thread, coroutine, child]
    with Client(redis_url) as client:
        refs = client.enqueue_many(each.job() for each in tasks)

        Worker(tasks, redis_url=redis_url).run_until_idle(timeout=60)

        jobs = [client.job(ref) for ref in refs]
    assert [(job.reason, "raise Retry(after=5)" in job.history[0].traceback) for job in jobs] == [
        ("bad_retry", True)
    ] * 3


@pytest.mark.slow
@pytest.mark.parametrize(
    ("errors", "state"), [((), "retrying"), ((Retry,), "completed"), ((Exception,), "dead")], ids=str
)
def test_each_job_that_shares_a_call_answers_for_its_retry(redis_url, errors, state):
    calls, joined = [], []

    async def send():
        await eventually(lambda: len(joined) == 3)
        raise Retry(after=3600)

    @task
    async def embed():
        if not calls:
            calls.append(asyncio.create_task(send()))
        joined.append(True)
        with contextlib.suppress(*errors):
            await asyncio.shield(calls[0])

    with Client(redis_url) as client, Worker([embed], redis_url=redis_url):
        refs = client.enqueue_many(embed.job() for _ in range(3))
        eventually_sync(lambda: not any(client.job(ref).state in ("ready", "running") for ref in refs))

        assert [client.job(ref).state for ref in refs] == [state] * 3
