"""Everything that a release offered to programs still exists."""

import json
from pathlib import Path

import pytest

from tests.releases.surface import read_surface

RELEASES = sorted(file.parent.name for file in Path(__file__).parent.glob("[2f]*/surface.json"))


@pytest.fixture(scope="module")
def today():
    return read_surface()


@pytest.mark.parametrize("release", RELEASES)
def test_nothing_of_a_release_is_gone(release, today):
    surface = json.loads((Path(__file__).parent / release / "surface.json").read_text("utf-8"))

    gone = [f"{part}: {entry}" for part, entries in surface.items() for entry in set(entries) - set(today[part])]

    assert sorted(gone) == []
