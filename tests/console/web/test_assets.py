import hashlib
from pathlib import Path

import pytest

from leaseforge_console.web.assets import StaticFiles, asset_dir
from tests.console.browsing import Visitor

PINNED = {
    "vendor/htmx.min.js": "fd25ba3fe5e44768756f23862a6daa4f928192199a121e825e882e719bc8aabd",
    "vendor/swagger-ui-bundle.js": "df4eeb667131e1a1811d3cace2ce9fa9a8ed5f7ba0bfabba221d34f1de6781de",
    "vendor/swagger-ui.css": "7eb9f5a125e4bc9b3f0b71869b66d1a3d7c501f972f53d44ef91c2ae6c5bda5e",
}


@pytest.mark.parametrize("name", PINNED)
def test_vendored_scripts_are_the_ones_that_were_looked_at(name: str) -> None:
    content = (asset_dir("static") / name).read_bytes()

    assert hashlib.sha256(content).hexdigest() == PINNED[name]


def test_every_vendored_script_is_pinned_named_and_licensed() -> None:
    folder = asset_dir("static") / "vendor"

    assert {f"vendor/{path.name}" for path in folder.iterdir() if path.suffix in (".js", ".css")} == set(PINNED)
    told = (folder / "VENDOR.md").read_text(encoding="utf-8")
    assert all(Path(name).name in told for name in PINNED)
    assert all((folder / f"{name}.LICENSE.txt").stat().st_size > 100 for name in ("htmx", "swagger-ui"))


def test_an_address_changes_with_its_content_and_carries_the_prefix(tmp_path: Path) -> None:
    (tmp_path / "app.css").write_text("a{}")
    before = StaticFiles(tmp_path, root_path="/ops").url("app.css")
    (tmp_path / "app.css").write_text("b{}")
    after = StaticFiles(tmp_path, root_path="/ops").url("app.css")

    assert before != after
    assert after.startswith("/ops/static/")


async def test_a_static_file_is_kept_for_ever_by_browsers(stranger: Visitor) -> None:
    page = await stranger.get("/console/login")
    address = page.text.partition('rel="stylesheet" href="')[2].partition('"')[0]

    answer = await stranger.get(address)

    assert answer.headers["cache-control"] == "public, max-age=31536000, immutable"
    assert answer.headers["content-type"] == "text/css; charset=utf-8"
    again = await stranger.get(address, headers={"if-none-match": answer.headers["etag"]})
    assert (again.status_code, again.content) == (304, b"")


async def test_an_older_address_still_works_but_is_not_kept(stranger: Visitor) -> None:
    answer = await stranger.get("/static/0123456789abcdef/app.css")

    assert answer.status_code == 200
    assert answer.headers["cache-control"] == "no-cache"


@pytest.mark.parametrize("name", ["nothing.css", "../pyproject.toml", "%2e%2e/pyproject.toml", "vendor", ""])
async def test_nothing_else_is_served(stranger: Visitor, name: str) -> None:
    assert (await stranger.get(f"/static/0123456789abcdef/{name}")).status_code == 404
