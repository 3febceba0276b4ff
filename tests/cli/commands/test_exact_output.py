"""Commands print users' values exactly, and safely for a terminal."""

import pytest

from leaseforge.model.steps import MAX_VALUE_BYTES

pytestmark = pytest.mark.usefixtures("api")


def test_enqueue_escapes_control_characters_in_json(run):
    ran = run("enqueue", "echo", '"\u202e\x9b"', "--json")

    assert ran.out.isascii()
    assert ran.json()["payload"] == "\u202e\x9b"


@pytest.mark.parametrize("payload", ["0.12345678901234567890123", "[1e-400]", "123456789012345678901234567890"])
def test_long_numbers_are_not_rounded(run, payload):
    job_id = run("enqueue", "echo", payload).out.strip()

    for options in ((), ("--json",)):
        assert payload.strip("[]") in run("jobs", "show", job_id, *options).out


@pytest.mark.parametrize("size", [MAX_VALUE_BYTES, 2 * MAX_VALUE_BYTES])
def test_a_large_signal_names_the_limit_of_signals(run, size):
    assert "larger than 8 MiB" in run("jobs", "signal", "any", "paid", f'"{"a" * size}"').err


def test_the_api_trims_a_type(run):
    assert run("enqueue", "echo ", "--json").json()["type"] == "echo"
