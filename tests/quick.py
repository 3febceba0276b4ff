"""Runs the quick tests for `make test`. Arguments go to pytest.

All parts run at once. Each has its own folders, so each file is collected only once.
"""

import subprocess
import sys
import time
from contextlib import ExitStack
from tempfile import TemporaryFile

OWN_PARTS = (["e2e"], ["tests/api", "tests/console", "tests/auth"], ["tests/engine"])
PARTS = (*OWN_PARTS, ["tests", *(f"--ignore={folder}" for part in OWN_PARTS for folder in part)])
PYTEST = (sys.executable, "-P", "-m", "pytest", "-m", "not slow and not system and not soak", "--durations=3")


def run_parts(arguments: list[str]) -> bool:
    """Prints the report of each part. Returns whether all have passed."""
    with ExitStack() as stack:
        reports = [stack.enter_context(TemporaryFile("w+")) for _ in PARTS]
        runs = [
            stack.enter_context(subprocess.Popen([*PYTEST, *arguments, *part], stdout=report, stderr=report))
            for part, report in zip(PARTS, reports, strict=True)
        ]
        for part, run, report in zip(PARTS, runs, reports, strict=True):
            run.wait()
            report.seek(0)
            print(f"\npytest {' '.join(part)}\n{report.read()}", end="", flush=True)
    return not any(run.returncode for run in runs)


if __name__ == "__main__":
    print(f"Running the quick tests in {len(PARTS)} parts. This takes about a minute.", flush=True)
    started = time.monotonic()
    has_passed = run_parts(sys.argv[1:])
    print(f"\nThe quick tests {'passed' if has_passed else 'FAILED'} in {time.monotonic() - started:.0f} s.")
    sys.exit(0 if has_passed else 1)
