"""Everything that the manual of the latest release teaches still exists."""

import json

from tests.releases.dumps import FOLDER, LATEST
from tests.releases.surface import read_surface

REMOVED: set[str] = {"log events: step_result_unstored", "python: leaseforge.task(priority=0)"}
"""Entries that the next release removes on purpose. Each needs its step in docs/upgrading.md."""


def test_nothing_of_the_latest_release_is_gone():
    surface, today = json.loads((FOLDER / LATEST.commit / "surface.json").read_text("utf-8")), read_surface()

    gone = {f"{part}: {entry}" for part, entries in surface.items() for entry in set(entries) - set(today[part])}

    assert sorted(gone) == sorted(REMOVED)
