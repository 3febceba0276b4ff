"""One application on real workers: with Celery, and with `leaseforge.celery`. Only its imports differ."""

import copy
import importlib
import pickle
import re
import sys
import time
import uuid
from datetime import UTC, date, datetime, timedelta
from decimal import Decimal
from pathlib import Path
from unittest import mock

import pytest

from leaseforge.client.default import redirect_to
from tests.support import eventually_sync
from tests.support.processes import ProcessGroup

pytestmark = pytest.mark.slow

WORKERS = {
    "celery": "celery -A shop worker --beat --concurrency 2 --queues celery,mail,reports --without-mingle -l info",
    "leaseforge.celery": "leaseforge_cli worker shop",
}
VALUES = [datetime(2030, 1, 2, 3, 4, tzinfo=UTC), datetime(2030, 1, 2), date(2030, 1, 2), Decimal("1.10"), b"\xff"]


@pytest.fixture(scope="module", params=WORKERS)
def shop(request, server, tmp_path_factory):
    folder = tmp_path_factory.mktemp("shop")
    source = Path(__file__).with_name("shop.py").read_text()
    (folder / "shop.py").write_text(re.sub(r"(?m)^from celery", f"from {request.param}", source))
    url = server.clean_database()
    env = {"SHOP_BROKER": url, "LEASEFORGE_REDIS_URL": url, "LEASEFORGE_METRICS_ADDR": "off", "C_FORCE_ROOT": "1"}
    with ProcessGroup(folder) as start, pytest.MonkeyPatch.context() as patch, redirect_to(url):
        worker = start([sys.executable, "-m", *WORKERS[request.param].split()], cwd=folder, env=env)
        patch.setenv("SHOP_BROKER", url)
        patch.syspath_prepend(folder)
        patch.delitem(sys.modules, "shop", raising=False)
        module = importlib.import_module("shop")
        worker.wait_for_output("shop.add", within_s=90)  # both list their tasks when they start
        yield module
        del sys.modules["shop"]


@pytest.fixture(params=["worker", "eager"])
def anywhere(request, shop):
    """The application with its worker, and in eager mode."""
    shop.app.conf.task_always_eager = request.param == "eager"
    yield shop
    shop.app.conf.update(task_always_eager=False, task_eager_propagates=False)


@pytest.fixture
def name():
    return str(uuid.uuid4())


def get(result, **options):
    return result.get(timeout=60, **options)


def test_call_returns_its_result_and_annotations_are_ignored(anywhere):
    result = anywhere.add.delay(1, y=2)

    assert (get(result), result.result, result.state) == (3, 3, "SUCCESS")
    assert (result.ready(), result.successful(), result.failed()) == (True, True, False)
    assert (get(anywhere.add.apply_async((1,))), get(anywhere.square.delay(3))) == (11, 9)


def test_task_is_named_after_its_module_and_can_be_called_directly(shop):
    assert (shop.add.name, shop.echo_arguments.name, shop.add.__name__) == ("shop.add", "shop.echo", "add")
    assert (shop.add(1, 2), shop.add.run(1), shop.app.tasks["shop.add"](1)) == (3, 11, 11)
    assert shop.describe(1)["directly"]


@pytest.mark.parametrize(("args", "kwargs"), [((), {}), ((1, 2, 3), {}), ((1,), {"z": 1}), ((1,), {"x": 1})])
def test_wrong_arguments_are_refused_at_the_call(anywhere, args, kwargs):
    with pytest.raises(TypeError):
        anywhere.add.delay(*args, **kwargs)


def test_dates_decimals_and_ids_are_restored(anywhere):
    nested = {"ids": [uuid.uuid4()], "text": "2030-01-02", "far": float("inf")}

    result = anywhere.echo_arguments.delay(*VALUES, nested=nested, pair=(1, {2: 3}))

    args, kwargs = get(result)
    assert (list(args), kwargs) == (VALUES, {"nested": nested, "pair": [1, {"2": 3}]})


def test_numbers_arrive_as_plain_numbers(anywhere):
    args, _ = get(anywhere.echo_arguments.delay(0.1, 2**70, anywhere.Size.LARGE))

    assert repr(list(args)) == repr([0.1, 2**70, 3])


def test_other_objects_are_refused(anywhere):
    with pytest.raises(Exception, match="Object of type set is not JSON serializable"):
        anywhere.add.delay({1})


def test_request_describes_the_call(anywhere, name):
    request = get(anywhere.describe.apply_async([1], {"second": 3}, task_id=name))
    by_keyword = get(anywhere.describe.delay(first=1))["call"]

    assert request == {
        "id": name,
        "call": [[1], {"second": 3}],
        "retries": 0,
        "directly": False,
        "eager": anywhere.app.conf.task_always_eager,
        "current": "shop.describe",
        "tenant": None,
    }
    assert by_keyword == [[], {"first": 1}]


def test_headers_reach_the_request(shop):
    assert get(shop.describe.apply_async([1], headers={"tenant": "acme"}))["tenant"] == "acme"


def test_decorator_may_supply_and_take_arguments(anywhere):
    assert get(anywhere.rename.delay(7, "Bob")) == ["session", 7, "Bob"]
    assert get(anywhere.rename.delay(user=7, dry_run=True)) == ["dry", 7, "Ada"]


def test_failure_is_not_retried_and_get_raises_it(anywhere, name):
    result = anywhere.fail.delay(name)

    with pytest.raises(anywhere.OutOfStock, match=r"^no more tea$"):
        get(result)
    assert isinstance(get(result, propagate=False), anywhere.OutOfStock)
    assert (result.state, result.failed(), anywhere.notes(name)) == ("FAILURE", True, ["ran"])
    assert "no more tea" in result.traceback


def test_retry_counts_up_to_the_limit_of_the_task_or_of_the_call(anywhere, name):
    assert get(anywhere.retry_until.delay(name, 4, max_retries=4)) == "done"
    assert anywhere.notes(name) == ["0", "1", "2", "3", "4"]
    with pytest.raises(anywhere.MaxRetriesExceededError):
        get(anywhere.retry_until.delay(name, 3))
    assert get(anywhere.give_up.delay()) == "gave up after 1"


def test_last_retry_raises_the_given_exception(anywhere, name):
    error = get(anywhere.retry_until.delay(name, 3, with_error=True), propagate=False)

    assert (repr(error), anywhere.notes(name)) == ("KeyError('tea')", ["0", "1", "2"])


def test_retry_with_other_arguments_keeps_the_id_and_the_count(anywhere):
    result, too_many = anywhere.send.delay(["a", "b", "c"]), anywhere.send.delay(["a", "b", "c", "d"])

    assert get(result) == [[result.id, 0], [result.id, 1], [result.id, 2]]
    assert isinstance(get(too_many, propagate=False), anywhere.MaxRetriesExceededError)


def test_autoretry_respects_the_limit_of_an_explicit_retry(anywhere, name):
    get(anywhere.lowers_its_limit.delay(name), propagate=False)

    assert anywhere.notes(name) == ["ran", "ran"]


def test_exception_whose_class_needs_more_arguments_is_a_failure(shop):
    result = shop.parse.delay("{")

    with pytest.raises(Exception, match="Expecting property name"):
        get(result)
    assert result.failed()


def test_tasks_and_results_can_be_copied_and_pickled(shop):
    result = shop.add.delay(1)

    assert (copy.deepcopy(shop.add)(1), pickle.loads(pickle.dumps(shop.add))(1)) == (11, 11)
    assert (get(result), pickle.loads(pickle.dumps(result)).id) == (11, result.id)


def test_retry_in_a_direct_call_raises(shop, name):
    with pytest.raises(shop.Retry):
        shop.retry_until(name, 1)
    with pytest.raises(KeyError):
        shop.retry_until(name, 1, with_error=True)


def test_result_is_in_the_state_retry_during_the_countdown(shop, name):
    result = shop.retry_until.delay(name, 1, countdown=3600)

    eventually_sync(lambda: result.state == "RETRY")
    assert not result.ready()


@pytest.mark.parametrize(("kind", "runs"), [("key", 3), ("index", 1), ("value", 1)])
def test_only_listed_exceptions_are_retried(anywhere, name, kind, runs):
    error = get(anywhere.flaky.delay(name, kind), propagate=False)

    assert (type(error).__name__, len(anywhere.notes(name))) == (f"{kind.title()}Error", runs)


def test_hooks_of_a_success(anywhere):
    result = anywhere.audited.delay(5)

    eventually_sync(lambda: len(anywhere.notes(result.id)) == 4)
    assert anywhere.notes(result.id) == ["before [5] {}", "call custom", "success 5", "after SUCCESS"]


def test_hooks_of_a_retry_and_the_final_failure(anywhere):
    result = anywhere.audited.delay(count=0)

    eventually_sync(lambda: len(anywhere.notes(result.id)) == 7)
    attempt = ["before [] {'count': 0}", "call custom"]
    ends = ["retry OutOfStock('tea')", "failure OutOfStock('tea') {'count': 0} True", "after FAILURE"]
    # Celery may start the retry before it calls `on_retry`.
    assert sorted(anywhere.notes(result.id)) == sorted([*attempt, *attempt, *ends])


def test_running_job_shows_its_state(shop, name):
    started, reporting = shop.work.delay(name), shop.work.delay(name, "PROGRESS")

    eventually_sync(lambda: (started.state, reporting.state) == ("STARTED", "PROGRESS"))
    assert shop.AsyncResult(reporting.id).info == {"current": 1, "total": 4}
    with pytest.raises(shop.ResultTimeout):
        started.get(timeout=0.05)
    shop.note(name, "go on")
    assert (get(started), get(reporting), reporting.state) == (None, None, "SUCCESS")


def test_ignore_keeps_the_reported_state(shop):
    result = shop.skip.delay()

    eventually_sync(lambda: result.state == "SKIPPED")
    assert result.info == {"reason": "closed"}
    assert shop.skip.apply().state == "IGNORED"


def test_unknown_id_is_pending_and_an_ignored_result_is_none(shop, name):
    assert {shop.AsyncResult(name).state, shop.app.AsyncResult("no id").state} == {shop.states.PENDING}
    assert get(shop.ignored.delay()) is None


@pytest.mark.parametrize("option", ["countdown", "eta"])
def test_job_does_not_start_early(shop, option):
    due = time.time() + 0.5

    get(shop.add.apply_async([1], **{option: 0.5 if option == "countdown" else datetime.fromtimestamp(due, UTC)}))

    assert time.time() >= due - 0.01


def test_expired_job_is_revoked(shop, name):
    result = shop.fail.apply_async([name], expires=datetime.now(UTC) - timedelta(seconds=5))

    with pytest.raises(shop.TaskRevokedError):
        get(result)
    assert (result.state, shop.notes(name)) == ("REVOKED", [])


def test_revoked_job_does_not_run(shop, name):
    result = shop.fail.apply_async([name], countdown=3)

    result.revoke()

    eventually_sync(lambda: result.state == "REVOKED")
    assert shop.notes(name) == []


def test_call_wins_over_the_task_and_the_task_over_the_route(shop):
    results = [shop.mail_queue.delay(), shop.mail_report.delay(), shop.mail_report.apply_async(queue="celery")]

    assert [get(result) for result in results] == ["mail", "reports", "celery"]


def test_send_task_finds_the_task_by_name(shop):
    assert get(shop.app.send_task("shop.add", (1,), {"y": 5})) == 6


def test_signatures_take_further_arguments_unless_immutable(anywhere):
    echo = anywhere.echo_arguments

    assert [list(part) for part in get(echo.s(1, a=1).delay(0, b=2))] == [[0, 1], ["a", "b"]]
    assert get(anywhere.add.si(1, 2).set(countdown=0).delay(9)) == 3
    assert (anywhere.add.s(1)(2), anywhere.add.s(1) == anywhere.add.s(1)) == (3, True)


def test_group_returns_results_in_order(anywhere):
    result = anywhere.group(anywhere.add.s(n, n) for n in range(4)).apply_async()

    assert get(result) == [0, 2, 4, 6]
    assert (result.successful(), result.completed_count(), len(result)) == (True, 4, 4)
    assert get(anywhere.group(anywhere.add.s(1), anywhere.add.s(2))()) == [11, 12]


def test_apply_runs_here_with_the_objects_themselves(shop, name):
    thing = object()

    assert shop.echo_arguments.apply([thing]).get()[0][0] is thing
    assert shop.describe.apply([1], retries=2, task_id="mine").get()["retries"] == 2
    assert shop.fail.apply([name]).state == "FAILURE"
    with pytest.raises(shop.OutOfStock):
        shop.fail.apply([name], throw=True)


@pytest.mark.parametrize("anywhere", ["eager"], indirect=True)
def test_eager_mode_can_propagate_exceptions_and_retries(anywhere, name):
    anywhere.app.conf.task_eager_propagates = True

    with pytest.raises(anywhere.OutOfStock):
        anywhere.fail.delay(name)
    with pytest.raises(anywhere.Retry):
        anywhere.retry_until.delay(name, 1)


def test_time_limit_lets_the_task_clean_up_and_retries_only_on_request(shop, name):
    failing, retrying = shop.slow.delay(name), shop.slow.delay(f"{name}-2", retries=1)

    assert "TimeLimitExceeded" in type(get(failing, propagate=False)).__name__
    get(retrying)
    assert shop.notes(name) == ["started", "cleaned up"]
    assert shop.notes(f"{name}-2") == ["started", "cleaned up", "started"]


def test_waiting_for_a_result_inside_a_task_is_refused(shop):
    with pytest.raises(RuntimeError, match=r"Never call result\.get"):
        get(shop.wait_inside.delay())


def test_beat_entry_runs_with_its_arguments(shop):
    eventually_sync(lambda: shop.notes("beat")[:2] == ["2", "2"])


@pytest.mark.parametrize(
    ("fields", "attribute", "numbers"),
    [
        ({"minute": "*/20,5"}, "minute", {0, 5, 20, 40}),
        ({"hour": "22-3/2"}, "hour", {22, 0, 2}),
        ({"day_of_week": "fri-Monday"}, "day_of_week", {5, 6, 0, 1}),
        ({"month_of_year": "*/5"}, "month_of_year", {1, 6, 11}),
        ({"day_of_month": [1, 15]}, "day_of_month", {1, 15}),
    ],
)
def test_crontab_reads_its_fields(shop, fields, attribute, numbers):
    assert getattr(shop.crontab(**fields), attribute) == numbers


def test_tests_can_patch_the_calls(shop):
    with mock.patch("shop.add.apply_async") as apply_async, mock.patch.object(shop.fail, "delay") as delay:
        shop.add.delay(1, y=2)
        shop.add.s(3).delay()
        shop.fail.delay("x")

    assert apply_async.call_args_list == [mock.call((1,), {"y": 2}), mock.call((3,), {})]
    delay.assert_called_once_with("x")
    assert get(shop.add.delay(1)) == 11
