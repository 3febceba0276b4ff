"""docs/internals/architecture.md names files that exist."""

import re
from pathlib import Path

ROOT = Path(__file__).parents[2]
PAGE = (ROOT / "docs" / "internals/architecture.md").read_text(encoding="utf-8")


def test_every_path_in_the_architecture_page_exists() -> None:
    paths = re.findall(r"`((?:engine|worker|auth|control|api|console|cli|templates|static|deploy)/[^`]*)`", PAGE)

    assert len(paths) > 20
    assert [path for path in paths if not (ROOT / path).exists()] == []


def test_every_name_is_defined_in_the_file_that_the_page_gives() -> None:
    places = re.findall(r"`(\w+)` in `([^`]+\.(?:py|lua))`", PAGE)

    assert places
    for name, path in places:
        source = (ROOT / path).read_text(encoding="utf-8")
        assert re.search(rf"(def|function) {name}\(|\b{name} = ", source), f"{path} does not define {name}"
