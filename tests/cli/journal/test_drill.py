"""The restore drill of docs/operations/journal.md, as printed."""

import os
import re
import sys
from pathlib import Path

import pytest

from tests.support import unavailable
from tests.support.leaseforge_processes import ROOT
from tests.support.processes import StartProcess

PAGE = (ROOT / "docs" / "operations/journal.md").read_text("utf-8")
END_BACKGROUND_JOBS = "trap 'kill $(jobs -p) 2>/dev/null || true; wait' EXIT\n"
"""Otherwise a failed drill leaves a worker on the Redis of later tests."""


def drill() -> str:
    """The commands of the section, without those that start a Postgres and name the servers."""
    section = PAGE.partition("\n## Try it")[2].partition("\n## ")[0]
    _docker, *blocks = re.findall(r"^```sh\n(.*?)^```$", section, re.MULTILINE | re.DOTALL)
    return "".join(line for line in "".join(blocks).splitlines(keepends=True) if not line.startswith("export "))


@pytest.mark.timeout(300)
@pytest.mark.one_server
def test_the_printed_drill_ends_as_printed(
    pg_dsn: str, redis_url: str, tmp_path: Path, processes: StartProcess
) -> None:
    if not any((Path(folder) / "redis-cli").exists() for folder in os.environ["PATH"].split(":")):
        unavailable("redis-cli is not installed (Debian: apt-get install redis-tools)")
    env = {
        "PATH": f"{Path(sys.executable).parent}:{os.environ['PATH']}",
        "LEASEFORGE_PG_DSN": pg_dsn,
        "LEASEFORGE_REDIS_URL": redis_url,
    }

    shell = processes(["bash", "-euc", END_BACKGROUND_JOBS + drill()], env=env, cwd=tmp_path)

    assert shell.wait(within_s=240) == 0, shell.output()
    printed = [line for line in shell.output().splitlines() if line.startswith(("{'", "restored"))]
    assert printed[0] == "{'ready': 1000}"
    assert printed[2] == "{'ready': 1000}"
    assert printed[-1].startswith("restored 0 jobs")
