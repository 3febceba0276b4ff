"""mypy and Pyright report each mistake in typing_sample.py, and nothing else."""

import re
import subprocess
import sys
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[2]
SAMPLE = Path(__file__).with_name("typing_sample.py")
COMMANDS = {
    "mypy": ["mypy", "--strict"],
    "pyright": ["pyright", "--pythonpath", sys.executable],
}


@pytest.mark.slow
@pytest.mark.parametrize("checker", COMMANDS)
def test_exactly_the_marked_lines_are_reported(checker: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("PYRIGHT_PYTHON_IGNORE_WARNINGS", "1")  # or it looks for a newer version online
    lines = SAMPLE.read_text("utf-8").splitlines()
    marked = {number for number, line in enumerate(lines, 1) if "# mistake:" in line}

    run = subprocess.run([sys.executable, "-m", *COMMANDS[checker], SAMPLE], cwd=ROOT, capture_output=True, text=True)

    reported = {int(number) for number in re.findall(rf"{SAMPLE.name}:(\d+):[\d -]+(?:error|warning):", run.stdout)}
    assert marked
    assert reported == marked, run.stdout + run.stderr
