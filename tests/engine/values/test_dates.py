"""Subclasses of `datetime` and `date`, such as those of pandas, pendulum and freezegun."""

import datetime as dates
from dataclasses import dataclass
from datetime import UTC, date, datetime, timedelta, timezone
from zoneinfo import ZoneInfo

import pytest

from leaseforge import BadInput, Client, Steps, Worker, task
from leaseforge.testing import run_task
from leaseforge.values import payloads


class Interval(timedelta):
    """Like the difference of two times in pendulum, it cannot be divided by a plain timedelta."""

    __floordiv__ = None


class Timestamp(datetime):
    def isoformat(self, *_):
        return "a format of the library"

    def __sub__(self, other):
        return Interval(seconds=self.timestamp() - other.timestamp())

    def __rsub__(self, other):
        return Interval(seconds=other.timestamp() - self.timestamp())


class Day(date):
    pass


class NaT(datetime):
    """Like pandas' missing time, it differs from itself."""

    __hash__ = datetime.__hash__

    def __eq__(self, other):
        return False


class FarTimestamp(datetime):
    """Like a Timestamp of pandas, it has a year that its base class cannot hold."""

    year = 12_000


@task
def echo(value: datetime | int):
    return value


@task
def postpone(start: datetime) -> list[datetime]:
    def add_a_day() -> datetime:
        return Timestamp(2030, 1, start.day + 1, tzinfo=UTC)

    steps = Steps()
    return [start, steps.run("add", add_a_day), steps.wait_for("end", datetime), Timestamp(2030, 1, 4, tzinfo=UTC)]


@pytest.mark.parametrize(
    ("options", "text"),
    [
        ({}, "02:30:00"),
        ({"tzinfo": UTC, "microsecond": 7}, "02:30:00.000007Z"),
        ({"tzinfo": timezone(timedelta(hours=-3.5))}, "02:30:00-03:30"),
        ({"tzinfo": ZoneInfo("Europe/Berlin")}, "02:30:00+02:00"),
        ({"tzinfo": ZoneInfo("Europe/Berlin"), "fold": 1}, "02:30:00+01:00"),
    ],
)
def test_subclass_of_datetime_is_stored_as_the_plain_value(options, text):
    stored = [echo.job(cls(2030, 10, 27, 2, 30, **options)).payload for cls in (Timestamp, datetime)]

    assert stored == [b'{"value":"2030-10-27T%s"}' % text.encode()] * 2


def test_subclass_of_date_is_stored_as_the_plain_value_also_as_a_key():
    @task
    def plan(value: dict[date, list[date | None]]): ...

    job = plan.job({Day(2030, 1, 2): [Day(2030, 1, 3), None]})

    assert job.payload == b'{"value":{"2030-01-02":["2030-01-03",null]}}'


@pytest.mark.parametrize(
    ("value", "annotation"), [(Timestamp(2030, 1, 1), "datetime"), ({Day(2030, 1, 2): 1}, r"dict\[date, int]")]
)
def test_refusal_of_a_subclass_names_an_annotation_that_works(value, annotation):
    with pytest.raises(BadInput, match=f"Annotate it as `value: {annotation}`"):
        task(name="untyped")(lambda value: None).job(value)


@pytest.mark.parametrize(("value", "message"), [(NaT(1, 1, 1), "NaT is not"), (FarTimestamp(1972, 1, 1), "12000")])
def test_value_without_a_plain_equivalent_is_refused(value, message):
    with pytest.raises(BadInput, match=message):
        echo.job(value)


def test_subclass_is_an_argument_a_signal_and_a_result_on_a_worker(redis_url):
    with Client(redis_url) as client:
        job = client.enqueue(postpone.job(Timestamp(2030, 1, 1, tzinfo=UTC)))
        client.signal(job, "end", Timestamp(2030, 1, 3, tzinfo=UTC))

        Worker([postpone], redis_url=redis_url).run_until_idle()

        assert client.result(job, timeout=30) == [datetime(2030, 1, day, tzinfo=UTC) for day in (1, 2, 3, 4)]


def test_subclass_is_a_start_time_an_expiry_and_the_end_of_a_pause(redis_url):
    soon = datetime.now(UTC).replace(microsecond=0) + timedelta(days=1)
    stamp = Timestamp.combine(soon.date(), soon.timetz())
    with Client(redis_url) as client:
        delayed = client.enqueue(echo.using(at=stamp).job(1))
        expiring = client.enqueue(echo.using(expires=stamp).job(2))
        client.pause("default", until=stamp)

        assert client.job(delayed).due_at == client.job(expiring).expires_at == soon
        assert client.queue("default").paused_until == soon


def test_step_result_whose_subclass_does_not_fit_its_annotation_is_refused_like_a_plain_date():
    def export() -> list[dict[str, float]]:
        return [{"day": Timestamp(2030, 1, 1), "total": 4.5}]

    @task
    def report():
        Steps().run("export", export)

    assert run_task(report).state == "dead"


def test_subclass_as_an_annotation_gives_the_plain_value():
    def now() -> Timestamp:
        return Timestamp(2030, 1, 1)

    received = run_task(task(name="stamp")(lambda: Steps().run("now", now))).result

    assert (type(received), received) == (datetime, datetime(2030, 1, 1))


class StandIn(type):
    """As in freezegun, a class counts the values and the subclasses of its base as its own."""

    def __instancecheck__(cls, value):
        return isinstance(value, cls.__base__)

    def __subclasscheck__(cls, subclass):
        return issubclass(subclass, cls.__base__)


@pytest.mark.parametrize("is_annotated_while_frozen", [False, True])
@pytest.mark.parametrize(("real", "wrong"), [(datetime, "2030-01-02"), (date, "soon")])
def test_dates_work_while_freezegun_replaces_their_classes(monkeypatch, real, wrong, is_annotated_while_frozen):
    fake = StandIn("Fake", (real,), {})
    for module in (dates, payloads):
        monkeypatch.setattr(module, real.__name__, fake)
    annotation = fake if is_annotated_while_frozen else real

    @dataclass
    class Order:
        due: annotation

    def ship() -> annotation | None:
        return fake(2030, 1, 3)

    @task
    def deliver(order: Order):
        return [order.due, Steps().run("ship", ship), Steps().wait_for("arrival", annotation)]

    outcome = run_task(deliver.job(Order(fake(2030, 1, 2))), steps={"arrival": fake(2030, 1, 4)})

    assert outcome.raise_if_failed().result == [real(2030, 1, day) for day in (2, 3, 4)]
    with pytest.raises(BadInput, match="RFC3339"):
        deliver.job(Order(wrong))
