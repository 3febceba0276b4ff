"""Nothing tells users to install Leaseforge by name: a stranger could register it at a package index."""

import re
import tomllib
from pathlib import Path

import pytest

pytestmark = pytest.mark.slow

ROOT = Path(__file__).parents[2]
PLACES = (
    "README.md",
    "CONTRIBUTING.md",
    "Makefile",
    "api",
    "auth",
    "cli",
    "console",
    "control",
    "deploy",
    "docs",
    "engine",
    "examples",
    "static",
    "templates",
    "worker",
)
TEXT = {"", ".css", ".html", ".js", ".json", ".md", ".py", ".sh", ".template", ".toml", ".txt", ".yaml", ".yml"}
DEPLOY_TEXT = {".Dockerfile", ".example"}
INSTALL = r"\b(?:install|add|uvx|run --with)\b"
BY_NAME = re.compile(
    rf"""(?<!/)leaseforge\[(?![\w,]+\] @ git\+)|{INSTALL}[^\n`]*\s["']?leaseforge(?=["'\s`=<>~@,]|$)""", re.MULTILINE
)
PROJECT = tomllib.loads((ROOT / "pyproject.toml").read_text("utf-8"))["project"]
VERSION = re.compile(
    r"(?:leaseforge-|leaseforge-(?:server|worker)(?::|\s+newTag: )|ARG VERSION=)(\d+\.\d+\.\w+(?:\.dev\d+)?)"
)


def texts() -> dict[str, str]:
    """What users may read, by path."""
    found = [file for place in PLACES for file in (ROOT / place, *(ROOT / place).rglob("*")) if file.is_file()]
    return {str(file.relative_to(ROOT)): file.read_text("utf-8") for file in found if file.suffix in TEXT | DEPLOY_TEXT}


def test_no_install_hint_uses_the_bare_package_name() -> None:
    by_name = {path: found[0] for path, text in texts().items() if (found := BY_NAME.search(text))}

    assert "README.md" in texts()
    assert by_name == {}


def test_documents_install_only_extras_that_exist() -> None:
    extras = re.findall(r"pip install '\S+\[([\w,]+)\]'", "".join(texts().values()))

    assert extras
    assert set(",".join(extras).split(",")) <= PROJECT["optional-dependencies"].keys()


def test_make_run_and_every_server_can_send_alerts() -> None:
    assert any(line.startswith("apprise") for line in PROJECT["optional-dependencies"]["server"])
    assert "\napprise==" in (ROOT / "deploy/locks/run.lock").read_text("utf-8")


def test_wheels_and_images_have_the_version_of_the_project() -> None:
    found = [(path, version) for path, text in texts().items() for version in VERSION.findall(text)]
    outdated = [path for path, version in found if version != PROJECT["version"]]

    assert found
    assert outdated == []


def test_commands_that_install_by_name_are_found() -> None:
    for command in (
        "pip install 'leaseforge[otel]'",
        "pip install leaseforge",
        "uv add leaseforge==0.1.0",
        "python -m pip install -U leaseforge",
        "uvx leaseforge",
    ):
        assert BY_NAME.search(command), command
