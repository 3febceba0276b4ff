"""The reference has every public name of the Python API, and every option of a task."""

import importlib
import inspect
import re
from pkgutil import resolve_name

import pytest

from leaseforge import task
from leaseforge.model.job_request import SharedOptions
from tests.support.docs import ROOT

REFERENCE = ROOT / "docs" / "reference"
GENERATED = [
    name for page in REFERENCE.glob("python/*.md") for name in re.findall(r"^::: (\S+)$", page.read_text("utf-8"), re.M)
]


@pytest.mark.parametrize(
    "module", ["leaseforge", "leaseforge.testing", "leaseforge.django", "leaseforge.sqlalchemy", "leaseforge.sentry"]
)
def test_every_public_name_is_in_the_api_reference(module: str) -> None:
    public = {f"{module}.{name}" for name in importlib.import_module(module).__all__}

    assert public - set(GENERATED) == set()


def test_every_name_in_the_api_reference_exists_and_stands_once() -> None:
    for name in GENERATED:
        if not name.startswith("leaseforge.django."):  # its backend needs Django's settings
            resolve_name(name)

    assert len(GENERATED) == len(set(GENERATED))


@pytest.mark.parametrize("option", [*list(inspect.signature(task).parameters)[1:-1], *SharedOptions.__annotations__])
def test_every_option_of_a_task_is_explained(option: str) -> None:
    section = (REFERENCE / "tasks.md").read_text("utf-8").split("\n## Options\n")[1].split("\n## ")[0]

    assert option in re.findall(r"^\| `(\w+)", section, re.MULTILINE)
