"""Everything that a page mentions exists, and each code block names its test or the reason why it has none.

Other tests compare the reference pages with the code. Here, settings and metrics are compared with these pages.
"""

import ast
import re
from collections.abc import Callable, Iterator
from pathlib import Path

import click
import pytest

from leaseforge.model.keys import LAYOUT_VERSION
from leaseforge_auth.access.permissions import Permission
from leaseforge_cli.main import leaseforge
from tests.api.test_routes import ROUTES
from tests.contracts.test_packages import PROJECT
from tests.support.docs import MARK_OR_BLOCK, ROOT, code_blocks

PAGES = [ROOT / "README.md", *sorted((ROOT / "docs").rglob("*.md"))]
DATA_LANGUAGES = {"", "ini", "json", "mermaid", "promql", "text", "toml", "yaml"}
PRINTED_ADDRESSES = [
    "operations/alerts.md",
    "reference/api.md",
    "reference/celery.md",
    "reference/configuration.md",
    "runbook",
    "upgrading.md#data-loss-at-a-redis-restart",
]

Check = Callable[[Path], Iterator[str]]


def read(path: Path | str) -> str:
    return (ROOT / path).read_text("utf-8")


def prose(page: Path) -> str:
    return MARK_OR_BLOCK.sub("", read(page))


def command_lines(page: Path) -> str:
    """Returns the shell blocks without comments, and the inline code, one command a line."""
    shell = "".join(block.source for block in code_blocks(page) if block.language == "sh").replace("\\\n", "")
    inline = [code.replace("\n", " ") for code in re.findall(r"`([^`]+)`", prose(page))]
    return re.sub(r"#.*| (?:\|\|?|&&|--) |; ", "\n", "\n".join([shell, *inline]))


def unmarked_blocks(page: Path) -> Iterator[str]:
    for block in code_blocks(page):
        if block.language in DATA_LANGUAGES or block.mark.startswith("not run: "):
            continue
        test = ROOT / block.mark.removeprefix("run by ")
        if not test.is_file() or page.name not in read(test):
            yield block.source.splitlines()[0]


def invalid_python(page: Path) -> Iterator[str]:
    for source in (block.source for block in code_blocks(page) if block.language == "python"):
        try:
            for node in ast.walk(ast.parse(source)):
                if isinstance(node, ast.ImportFrom) and str(node.module).startswith("leaseforge"):
                    exec(ast.unparse(node), {})
        except (SyntaxError, ImportError) as error:
            yield str(error)


def accepts(command: click.Command | None, words: list[str], parent: click.Context | None = None) -> bool:
    if command is None:
        return False
    context = click.Context(command, parent, **command.context_settings)
    if isinstance(command, click.Group) and words and words[0][0].islower():
        return all(accepts(command.get_command(context, name), words[1:], context) for name in words[0].split("|"))
    options = {name for option in command.get_params(context) for name in option.opts + option.secondary_opts}
    return set(re.findall(r"(?<![^\s\[])--?[a-z][\w-]*", " ".join(words))) <= options


def unknown_commands(page: Path) -> Iterator[str]:
    for line in re.findall(r"^ *(?:\w+=\S+ )*(?:\S*bin/)?leaseforge (.+)", command_lines(page), re.M):
        if not accepts(leaseforge, re.sub(r"'.*?'|\".*?\"", "TEXT", line).split()):
            yield line


def unknown_make_targets(page: Path) -> Iterator[str]:
    for target in re.findall(r"^(?:\w+=\S+ )*make ([a-z][\w-]*)", command_lines(page), re.M):
        if f"\n{target}:" not in read("Makefile"):
            yield target


def unknown_settings(page: Path) -> Iterator[str]:
    name = r"\b(LEASEFORGE_[A-Z_]*?[A-Z])(?:_FILE)?\b"
    known = read("docs/reference/configuration.md") + read("deploy/compose/compose.yaml") + read("Makefile")
    yield from set(re.findall(name, read(page))) - set(re.findall(name, known))


def unknown_metrics(page: Path) -> Iterator[str]:
    name = r"\b(leaseforge_\w*?[a-z])(?:_bucket|_count|_sum)?\b"
    not_metrics = {folder.name for folder in ROOT.glob("*/leaseforge_*")} | {"leaseforge_client", "leaseforge_url"}
    yield from (
        set(re.findall(name, read(page))) - set(re.findall(name, read("docs/reference/metrics.md"))) - not_metrics
    )


def unknown_routes(page: Path) -> Iterator[str]:
    known = "|".join(f"(?:{route.method} )?" + re.sub(r"\{\w+\}", "[^/]+", route.template) for route in ROUTES)
    for route in re.findall(r"(?:`|:8080)((?:[A-Z]+ )?/(?:api|console)/[\w/{}.-]*[\w}])[`?\s]", read(page)):
        if not re.fullmatch(known, route):
            yield route


def unknown_permissions(page: Path) -> Iterator[str]:
    yield from set(re.findall(r"`(\w+:(?!ready)(?:read|write|enqueue|reveal)\w*)`", read(page))) - set(Permission)


def anchors(page: Path) -> set[str]:
    headings = re.findall(r"^#+ (.+)", prose(page), re.M)
    return {re.sub(r"[^\w -]", "", heading.lower()).replace(" ", "-") for heading in headings}


def broken_links(page: Path) -> Iterator[str]:
    for link in re.findall(r"\]\(([^):\s]+)\)", prose(page)):
        path, _, anchor = link.partition("#")
        target = page.parent / (path or page.name)
        if not target.exists() or (anchor and anchor not in anchors(target)):
            yield link


MISTAKES: list[tuple[Check, str]] = [
    (unmarked_blocks, "```sh\nls\n```"),
    (unmarked_blocks, "<!-- run by tests/conftest.py -->\n\n```sh\nls\n```"),
    (invalid_python, "```python\nfrom leaseforge import Celery\n```"),
    (unknown_commands, "`leaseforge queues explode`"),
    (unknown_commands, "```sh\nA=1 leaseforge jobs list \\\n  --colour red\n```"),
    (unknown_make_targets, "`make coffee`"),
    (unknown_settings, "`LEASEFORGE_REDIS`"),
    (unknown_metrics, "`leaseforge_coffee_total`"),
    (unknown_routes, "`PUT /api/jobs`"),
    (unknown_permissions, "`coffee:read`"),
    (broken_links, "[text](missing.md)"),
    (broken_links, "[text](#missing)"),
]


@pytest.mark.slow
@pytest.mark.parametrize("check", list(dict(MISTAKES)))
def test_no_page_has(check: Check) -> None:
    mistakes = [f"{page.relative_to(ROOT)}: {mistake}" for page in PAGES for mistake in check(page)]

    assert ROOT / "docs/README.md" in PAGES
    assert not mistakes, "\n".join(mistakes)


@pytest.mark.parametrize(("check", "text"), MISTAKES)
def test_a_mistake_is_found(check: Check, text: str, tmp_path: Path) -> None:
    page = tmp_path / "page.md"
    page.write_text(text)

    assert list(check(page))


@pytest.mark.parametrize("name", ["CHANGELOG.md", "CONTRIBUTING.md"])
def test_links_of_the_project_files_work(name: str) -> None:
    assert list(broken_links(ROOT / name)) == []


@pytest.mark.parametrize("address", PRINTED_ADDRESSES)
def test_addresses_that_the_latest_release_prints_still_exist(address: str) -> None:
    name, _, heading = address.partition("#")

    assert (ROOT / "docs" / name).exists()
    assert not heading or heading in anchors(ROOT / "docs" / name)


def test_this_release_has_notes_and_a_layout_version() -> None:
    release = "Unreleased" if ".dev" in PROJECT["version"] else PROJECT["version"]
    assert f"\n## [{release}]" in read("CHANGELOG.md")
    layouts = dict(re.findall(r"^\| (\S+) \| (\d+) \|$", read("docs/upgrading.md"), re.MULTILINE))
    assert layouts[release.lower()] == str(LAYOUT_VERSION)


def test_the_index_links_every_guide_and_every_page_on_operations() -> None:
    docs = ROOT / "docs"
    pages = [path.relative_to(docs) for path in PAGES if path.parent in (docs / "guides", docs / "operations")]

    assert {page.parent.name for page in pages} == {"guides", "operations"}
    assert [page for page in pages if f"]({page})" not in read("docs/README.md")] == []
