"""The table of features and their floors."""

import re

import pytest
from click.testing import CliRunner

from bench.features.__main__ import main
from bench.features.rows import ROWS
from tests.releases.add import checkout
from tests.releases.dumps import LATEST

pytestmark = pytest.mark.soak

RATIO = r"[\d.]+ \([\d.]+-[\d.]+\)"


def run(*options):
    return CliRunner().invoke(main, ["--rounds=1", "--scale=0.005", *options], catch_exceptions=False)


@pytest.mark.parametrize("row", ROWS, ids=lambda row: row.name)
def test_row_shows_both_costs_and_their_ratios(row):
    result = run("--only", row.name)

    assert result.exit_code == 0, result.output
    cells = [re.escape(row.name), r"[1-9][\d,]*", re.escape(row.floor_name), r"[1-9][\d,]*", RATIO, RATIO]
    assert re.search(r" \| ".join(cells), result.stdout), result.stdout


def test_the_latest_release_adds_a_column():
    with checkout(LATEST.commit) as (code, _):
        result = run("--only", "100 Pydantic", "--before", str(code))

    assert len(re.findall(RATIO, result.stdout)) == 3, result.output


def test_unknown_row_lists_the_choices():
    result = run("--only", "nothing like it")

    assert (result.exit_code, "run a Django task;" in result.output) == (2, True)
