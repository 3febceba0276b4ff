"""The Makefile names tests that exist, also in the targets that CI does not run."""

import re
import subprocess

from tests.support.docs import ROOT


def test_every_target_names_tests_that_exist():
    targets = re.findall(r"^([a-z0-9-]+):.*## ", (ROOT / "Makefile").read_text(), re.MULTILINE)
    commands = subprocess.run(["make", "--dry-run", *targets], cwd=ROOT, capture_output=True, text=True, check=True)

    paths = set(re.findall(r"\btests/[\w/*.]+", commands.stdout))

    assert "tests/engine/client" in paths
    assert [path for path in paths if not any(ROOT.glob(path))] == []
