"""The examples and deployment files that are recorded for a release.

The latest release has both. a3c1c647 keeps its `deploy`, because the tests in tests/deploy repair its volumes.
"""

import shutil
from pathlib import Path

from tests.releases.dumps import FOLDER


def copy_files(commit: str, part: str, target: Path) -> Path:
    """Copies the `examples` or the `deploy` of a release into `target`, and returns that."""
    return shutil.copytree(FOLDER / commit / part, target, dirs_exist_ok=True)
