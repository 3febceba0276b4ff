"""Finds the system programs that tests run. `.ci/ensure` installs them."""

import os
import shutil
from pathlib import Path

from tests.support.components import unavailable

_CONDA_FOLDER = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache") / "leaseforge" / "programs"


def find_program(name: str) -> str:
    """Returns the path of a program. Without it the test is skipped, or fails in CI."""
    folders = [
        *_CONDA_FOLDER.glob("*/bin"),
        *os.get_exec_path(),
        "/usr/sbin",
        *sorted(Path("/usr/lib/postgresql").glob("*/bin"), reverse=True),
    ]
    path = shutil.which(name, path=os.pathsep.join(map(str, folders)))
    if path is None:
        unavailable(f"{name} is not installed: run `make programs`")
    return path
