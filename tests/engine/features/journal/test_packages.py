"""Only the Postgres side of the journal needs asyncpg."""

import subprocess
import sys

import pytest

from leaseforge.common.packages import install_command

pytestmark = pytest.mark.slow

WITHOUT_ASYNCPG = "import sys; sys.modules['asyncpg'] = None; "


def run(code: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run([sys.executable, "-c", WITHOUT_ASYNCPG + code], capture_output=True, text=True, check=False)


def test_clients_work_without_asyncpg() -> None:
    assert run("import leaseforge, leaseforge.client, leaseforge.features.journal.changes").returncode == 0


def test_a_missing_asyncpg_is_explained() -> None:
    assert install_command("postgres") in run("import leaseforge.features.journal.writer").stderr
