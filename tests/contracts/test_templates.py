"""How templates are made and fit together; what keeps pages safe stands in tests/console/test_template_rules.py."""

import re

import pytest
from jinja2 import nodes

from leaseforge_console.settings import ConsoleSettings
from leaseforge_console.web.assets import StaticFiles, asset_dir
from leaseforge_console.web.templating import environment

TEMPLATES = asset_dir("templates")
STATIC = asset_dir("static")
NAMES = sorted(path.relative_to(TEMPLATES).as_posix() for path in TEMPLATES.rglob("*.html"))
ENVIRONMENT = environment(ConsoleSettings(version="0"), StaticFiles(STATIC))


def read(name: str) -> str:
    return (TEMPLATES / name).read_text(encoding="utf-8")


def test_there_are_templates() -> None:
    assert len(NAMES) > 20


def test_htmx_attributes_of_forms_and_links_come_from_macros() -> None:
    for name in NAMES:
        if not name.startswith("ui/"):
            found = re.findall(r"\bhx-(?:get|post|put|delete|patch)\b", read(name))
            assert not found, f"{name} uses {found}: let a macro of ui/ write it"


def test_nothing_comes_from_another_host() -> None:
    for name in NAMES:
        assert not re.search(r'(?:src|href|action)="(?:https?:)?//', read(name)), name


def test_every_icon_button_says_what_it_does() -> None:
    pattern = r"<(?:button|a)\b[^>]*>\s*\{\{ (?:ui\.)?icon\([^)]*\) \}\}\s*</(?:button|a)>"
    buttons = [(name, button) for name in NAMES for button in re.findall(pattern, read(name))]

    assert buttons
    for name, button in buttons:
        assert "aria-label=" in button, f"{name}: {button}"


def test_tables_have_headers_with_a_scope() -> None:
    headers = [(name, header) for name in NAMES for header in re.findall(r"<th\b[^>]*>", read(name))]

    assert headers
    for name, header in headers:
        assert "scope=" in header, f"{name}: {header}"


def test_partials_extend_nothing_and_pages_extend_a_frame() -> None:
    for name in NAMES:
        is_page = not name.startswith(("ui/", "layouts/base")) and "/_" not in name
        assert ("{% extends" in read(name)) == is_page, name


@pytest.mark.slow
def test_templates_calculate_nothing() -> None:
    for name in NAMES:
        tree = ENVIRONMENT.parse(read(name))
        # Sums and divisions are allowed: they place labels of charts and turn milliseconds into seconds.
        assert not list(tree.find_all((nodes.Mul, nodes.Pow, nodes.FloorDiv, nodes.Mod, nodes.ExprStmt))), name


def test_every_template_is_used() -> None:
    sources = [*TEMPLATES.rglob("*.html"), *(TEMPLATES.parent / "console").rglob("*.py")]
    text = "\n".join(path.read_text(encoding="utf-8") for path in sources)
    assert [name for name in NAMES if f'"{name}"' not in text] == []


def test_every_icon_that_is_used_exists() -> None:
    drawn = set(re.findall(r'<symbol id="([a-z]+)"', (STATIC / "icons.svg").read_text(encoding="utf-8")))
    used = {icon for name in NAMES for icon in re.findall(r'(?:icon\("|#i-)([a-z]+)', read(name))}
    assert used
    assert used <= drawn


def test_scripts_write_no_markup_and_keep_nothing_in_the_browser() -> None:
    scripts = list(STATIC.glob("*.js"))

    assert STATIC / "app.js" in scripts
    for path in scripts:
        text = path.read_text(encoding="utf-8")
        for word in ("innerHTML", "outerHTML", "insertAdjacentHTML", "document.write", "eval(", "localStorage"):
            assert word not in text, f"{path.name} uses {word}"
