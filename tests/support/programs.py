"""Finds the system programs that tests run. `make programs` installs them; `make test` needs none."""

import os
import shutil
from pathlib import Path

import pytest

from tests.support.components import unavailable

CONDA_FOLDER = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache") / "leaseforge" / "programs"
RUNNING_TEST: list[pytest.Item] = []
"""The test that pytest is running, if there is one."""


def require_system_mark(program: str) -> None:
    """Fails a test of `make test` that uses a system program, also on a machine that has the program."""
    for test in RUNNING_TEST:
        if not (test.get_closest_marker("system") or test.get_closest_marker("soak")):
            pytest.fail(f"this test runs {program}: add @pytest.mark.system", pytrace=False)


def find_program(name: str) -> str:
    """Returns the path of a program. Without it the test is skipped, or fails in CI."""
    require_system_mark(name)
    folders = [
        *CONDA_FOLDER.glob("*/bin"),
        *os.get_exec_path(),
        "/usr/sbin",
        *sorted(Path("/usr/lib/postgresql").glob("*/bin"), reverse=True),
    ]
    path = shutil.which(name, path=os.pathsep.join(map(str, folders)))
    if path is None:
        unavailable(f"{name} is not installed: run `make programs`")
    return path
