"""A public name works like any other, also before its lazy import has run."""

import pickle
import subprocess
import sys

import pytest

import leaseforge

pytestmark = pytest.mark.slow

PROGRAMS = {
    "dir": """
assert set(leaseforge.__all__) <= set(dir(leaseforge))
assert "leaseforge.client" not in sys.modules
""",
    "star": """
from leaseforge import *
assert isinstance(Client, type) and isinstance(task(lambda: 1, name="one"), Task)
""",
    "pickle": f"""
import pickle
assert pickle.loads({pickle.dumps(leaseforge.JobRef("id", "mail", True))!r}) == leaseforge.JobRef("id", "mail", True)
assert pickle.loads(pickle.dumps(leaseforge.JobNotFound)) is leaseforge.JobNotFound
""",
    "patch": """
from unittest import mock
with mock.patch("leaseforge.Client", autospec=True) as fake:
    leaseforge.Client().cancel("id")
fake.return_value.cancel.assert_called_once_with("id")
assert leaseforge.Client.__module__ == "leaseforge.client.sync_client"
""",
    "mocks": """
from unittest import mock
for name in leaseforge.__all__:
    mock.create_autospec(getattr(leaseforge, name))
""",
    "threads": """
import threading
from concurrent.futures import ThreadPoolExecutor
names = ["task", "Client", "Worker", "Context", "configure", "JobFailed", "Steps", "task"]
barrier = threading.Barrier(len(names))
def find(name):
    barrier.wait()
    return getattr(leaseforge, name)
with ThreadPoolExecutor(len(names)) as threads:
    assert list(threads.map(find, names)) == [getattr(leaseforge, name) for name in names]
""",
    "fork": """
import os
if not os.fork():
    os._exit(leaseforge.named_job("work").type != "work")
assert os.wait()[1] == 0
""",
}


@pytest.mark.parametrize("use", PROGRAMS)
def test_the_first_use_of_a_public_name_works(use):
    program = f"import sys, leaseforge{PROGRAMS[use]}"

    ran = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, timeout=120, check=False)

    assert (ran.returncode, ran.stderr) == (0, "")
