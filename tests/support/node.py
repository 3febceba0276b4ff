"""Node.js and its packages, as `.ci/ensure node` installs them."""

import sys
from pathlib import Path

from tests.support.components import unavailable
from tests.support.programs import find_program

INSTALLED = Path(sys.prefix) / "oidc-provider"
NODE_PACKAGES = INSTALLED / "node_modules"


def find_node(package: str) -> str:
    """Returns the path of `node`. Skips the test if Node.js or the package is missing."""
    node = find_program("node")
    if not (NODE_PACKAGES / package).exists():
        unavailable(f"{package} is not installed: `.ci/ensure node`")
    return node
