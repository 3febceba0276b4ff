"""Stored tracebacks read like Python's own."""

import traceback

import pytest

from leaseforge_worker.jobs.tracebacks import format_traceback

CATCH = "try: 1 / 0\nexcept Exception as first: "


def run(source: str, number: int) -> None:
    exec(compile(source, f"module_{number // 2}.py", "exec"), {"number": number, "divide": divide})


def divide(number: int) -> float:
    return 1 / number + 1 / (number - 1) + 1 / (number - 2)


@pytest.mark.parametrize(
    "source",
    [
        "raise ValueError(number)",
        "divide(number)",
        "import json; json.loads('[' * number)",
        "__name__ = '__main__'\nclass Outer:\n class Inner(Exception): pass\nraise Outer.Inner(number)",
        "class Unreadable(Exception): __str__ = None\nraise Unreadable",
        "number.rael",
        "from json import laods",
        "numbre",
        "1 +",
        "error = ValueError('a\\nb'); error.add_note(str(number)); raise error",
        "def down(n): return down(n - 1) if n else 1 / 0\ndown(40 + number)",
        "raise ValueError from KeyError(number)",
        CATCH + "raise ValueError(number)",
        CATCH + "raise ValueError(number) from first",
        CATCH + "raise ValueError(number) from None",
        CATCH + "first.__cause__ = ValueError(); raise first.__cause__ from first",
        CATCH + "raise ExceptionGroup('both', [first, KeyError(number)])",
        CATCH + "raise ValueError from ExceptionGroup('one', [first])",
    ],
)
def test_repeated_errors_keep_their_own_message_and_position(source: str) -> None:
    for number in range(3):
        with pytest.raises(Exception) as raised:  # noqa: PT011 -- each case has another type
            run(source, number)

        expected = traceback.format_exception(raised.type, raised.value, raised.tb.tb_next, limit=-30)
        assert format_traceback(raised.value) == "".join(expected)
