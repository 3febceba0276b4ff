"""Durations and times as people type them."""

import random
from contextlib import suppress
from datetime import UTC, datetime
from zoneinfo import ZoneInfo

import pytest

from leaseforge.common.times import format_duration, parse_duration, parse_local_time
from leaseforge.model.errors import BadInput
from leaseforge.model.query import parse_query

BERLIN = ZoneInfo("Europe/Berlin")


@pytest.mark.parametrize(
    ("seconds", "texts"),
    [
        (900, ["15m", "15 min", "15 m", "15 Minutes", " 15M\r\n", "15\u00a0min", "900", "9e2", "+900s", "0.25h"]),
        (3600, ["1H", "1 hour", "3,600 s", "3_600", "3600."]),
        (5400, ["1h30m", "1 h 30 min", "1.5h"]),
        (1.1, ["1100 ms", "1.1", "1 s 100 ms"]),
        (1_209_600, ["14d", "2 weeks"]),
        (0, ["0", "0 s"]),
    ],
)
def test_spellings_of_a_duration_mean_the_same(seconds, texts):
    assert {text: parse_duration(text) for text in texts} == dict.fromkeys(texts, seconds)


@pytest.mark.parametrize(
    "text", ["", "m", "1,5", "1,5 h", "0,500 s", "1h30", "1 2", "1m1h", "5m5m", "-5", "1 month", "1:30", "nan", "1e999"]
)
def test_an_unclear_duration_is_refused(text):
    with pytest.raises(BadInput, match=r"^delay: must be a duration, such as 15 min$"):
        parse_duration(text, field="delay")


@pytest.mark.parametrize(
    ("low", "high", "message"),
    [
        (0, 300, "from 0 s to 5 min, such as 30 s"),
        (86_400, 315_360_000, "from 1 d to 3650 d, such as 30 d"),
        (0.001, 5, "from 1 ms to 5 s, such as 5 s"),
    ],
)
def test_the_message_has_readable_limits_and_an_example_within_them(low, high, message):
    with pytest.raises(BadInput, match=message):
        parse_duration("12h", low=low, high=high)


@pytest.mark.parametrize(
    ("utc", "texts"),
    [
        ("2030-01-30 23:00", ["2030-01-31", "20300131", " 2030\u201301\u201331\r\n"]),
        ("2030-01-31 05:00", ["2030-01-31 6:00", "2030-01-31t06:00", "2030-01-31  06:00:00.000 CET"]),
        ("2030-01-31 06:00", ["2030-01-31T06:00z", "2030-01-31 06:00 utc", "2030-01-31 08:00 +02:00"]),
        ("2030-10-27 00:30", ["2030-10-27 02:30", "2030-10-27 02:30 CEST"]),
        ("2030-10-27 01:30", ["2030-10-27 02:30 CET"]),
        ("2030-03-31 01:30", ["2030-03-31 02:30"]),
    ],
)
def test_spellings_of_a_time_mean_the_same(utc, texts):
    expected = datetime.fromisoformat(utc).replace(tzinfo=UTC)
    assert {text: parse_local_time(text, BERLIN) for text in texts} == dict.fromkeys(texts, expected)


@pytest.mark.parametrize(
    "text",
    ["", "31.01.2030", "01/02/2030", "2030-02-30", "2030-01-31 6:00 PM", "2030-01-31 06:00 EST", "0001-01-01T00:00"],
)
def test_an_unclear_time_is_refused(text):
    with pytest.raises(BadInput, match=r"^until: must be a date and time"):
        parse_local_time(text, BERLIN, field="until")


def test_a_formatted_duration_reads_back():
    rng = random.Random(1)
    for _ in range(2000):
        seconds = rng.randrange(10_000) * rng.choice([1, 1000, 60_000, 3_600_000, 86_400_000]) / 1000
        assert parse_duration(format_duration(seconds)) == seconds


def test_any_text_gives_a_value_or_bad_input():
    rng = random.Random(2)
    pieces = [*"019.,_-+:eTZhm \0\ud800\u0663\u00b2\u2013", "min", "CET", "9" * 30, "2030-01-31", "9999-12-31", "23:59"]
    durations, times = [], []
    for _ in range(10_000):
        text = "".join(rng.choices(pieces, k=rng.randrange(7)))
        with suppress(BadInput):
            durations.append(parse_duration(text))
        with suppress(BadInput):
            times.append(parse_local_time(text, rng.choice([BERLIN, UTC, None])))

    assert 0 <= min(durations) < max(durations) <= 1e12
    assert {each.tzinfo for each in times} == {UTC}


@pytest.mark.parametrize(
    "clock", [" 18.30", " 18,30", " 18:30.5", " 18-15", "+01:00", "-06:00", "T18.30Z", "T18:30+01.5", "518:30"]
)
def test_a_time_is_read_only_if_its_whole_shape_is_understood(clock):
    with pytest.raises(BadInput, match="must be a date and time"):
        parse_local_time(f"2030-01-31{clock}", BERLIN)
    with pytest.raises(BadInput, match="must be a time"):
        parse_query(f'created:">2030-01-31{clock}"')


@pytest.mark.parametrize("text", ["2030-01-31 18", "20300131T1800", "2030-01-31_18:00:00,0", "2030-W05-4T12:00-05"])
def test_short_iso_forms_are_read(text):
    assert parse_local_time(text, BERLIN) == datetime(2030, 1, 31, 17, tzinfo=UTC)


@pytest.mark.parametrize(
    "clocks",
    [
        *(" 18:30-19:30", "T18:30-19:30", " 18:30 -19:30", " 18:30\u201319:30", " 1830-1930", " 23:00-13:00"),
        *(" 09:00-10:00", " 9:00-09:30", " 09:00-11", " 09-11:30", " 09:00:00-10:00:00", " 09:00 - 10:00"),
    ],
)
def test_a_range_of_times_is_not_read_as_an_offset(clocks):
    with pytest.raises(BadInput, match="must be a date and time"):
        parse_local_time(f"2027-01-31{clocks}", BERLIN)
    with pytest.raises(BadInput, match="must be a time"):
        parse_query(f'created:">2027-01-31{clocks}"')


@pytest.mark.parametrize(
    "clock", ["T09:00-10:00", " 09:00:00-10:00", " 09:00:00.0-10", " 09:00 -10:00", " 14:00-05:00", "T07:00-12:00"]
)
def test_an_offset_west_of_greenwich_is_read(clock):
    assert parse_local_time(f"2027-01-31{clock}", BERLIN) == datetime(2027, 1, 31, 19, tzinfo=UTC)
