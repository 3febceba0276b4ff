"""The core works with a framework only after the program has imported its library."""

import subprocess
import sys

import pytest

from leaseforge.django.results import _find_own_class

pytestmark = pytest.mark.slow

WORK = """
from leaseforge import Steps, task
from leaseforge.testing import run_task

@task
def work() -> int:
    return Steps().run("one", int, "1")

assert run_task(work.job()).result == 1
"""


def run(program):
    return subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, check=False, timeout=60)


def test_a_program_without_these_libraries_imports_none_of_them():
    done = run(f"{WORK}\nimport sys\nprint(sys.modules.keys() & {{'django', 'asgiref', 'sqlalchemy', 'celery'}})")

    assert (done.stdout, done.stderr) == ("set()\n", "")


def test_an_older_django_runs_plain_tasks_and_refuses_the_backend():
    older = "import django, django.db\ndjango.VERSION = (5, 2, 0, 'final', 0)"

    done = run(f"{older}\n{WORK}\nprint('ran')\nfrom leaseforge.django import Backend\nBackend")

    assert done.stdout == "ran\n"
    assert "ImportError: Leaseforge needs Django 6.0 or later, not 5.2" in done.stderr


@pytest.mark.parametrize(
    ("module", "kind", "path"),
    [
        ("leaseforge.tasks.step_values.", "BadStep", "leaseforge.steps.waits.BadStep"),
        ("leaseforge.tasks.step_values.", "StepCancelled", "leaseforge.steps.waits.StepCancelled"),
        ("leaseforge.tasks.step_values.", "StepExit", "leaseforge.tasks.errors.StepExit"),
        ("leaseforge.model.changed_types.", "ChangedValue", "leaseforge.values.changed_types.ChangedValue"),
    ],
)
def test_a_stored_error_of_a_class_that_has_moved_keeps_its_class(module, kind, path):
    assert _find_own_class(module, kind) == path
