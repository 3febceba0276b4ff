"""Workers with each older redis-py that pyproject.toml allows. `make matrix-redis-py` has more faults."""

import re
import sys
import tomllib
from pathlib import Path

import pytest
import redis

from leaseforge import Client
from tests.cluster.topologies import paused, sentinel_topology
from tests.support.components import unavailable
from tests.support.leaseforge_processes import ROOT, await_worker, start_worker
from tests.support.waiting import eventually_sync

VERSIONS = {
    lock.stem: re.match(r"redis==(\S+)", lock.read_text())[1] for lock in ROOT.glob("deploy/locks/redis-py*.lock")
}
PROGRAM = (
    "import redis, runpy; print('redis-py', redis.__version__); runpy.run_module('leaseforge_cli', {}, '__main__')"
)


def start_older_worker(processes, url, name):
    """Its queue has the name of the lock."""
    folder = Path(sys.prefix) / name
    if not folder.exists():
        unavailable(f"{name} is not installed: `.ci/ensure {name}`")
    program, env = (sys.executable, "-c", PROGRAM), {"PYTHONPATH": str(folder)}
    return start_worker(processes, url, "--demo", "--queues", name, program=program, env=env, wait=False)


def test_each_allowed_major_version_is_locked():
    dependencies = " ".join(tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]["dependencies"])
    first, end = map(int, re.search(r"\bredis>=(\d+)[\d.]*,<(\d+)", dependencies).groups())

    assert {int(version.split(".")[0]) for version in (*VERSIONS.values(), redis.__version__)} == set(range(first, end))


@pytest.mark.system
def test_workers_go_on_when_the_primary_and_the_first_sentinel_go_silent(processes, tmp_path):
    with sentinel_topology(tmp_path) as topology:
        workers = {name: start_older_worker(processes, topology.url, name) for name in VERSIONS}
        for name, worker in workers.items():
            await_worker(worker)
            assert f"redis-py {VERSIONS[name]}" in worker.output()

        with paused(topology.primary.pid, topology.sentinels[0].pid), Client(topology.url, timeout=60) as client:
            eventually_sync(topology.promoted, within_s=60)
            jobs = [client.enqueue("echo", queue=name) for name in workers]

            assert {client.wait(job, timeout=60).state for job in jobs} == {"completed"}
            for worker in workers.values():
                worker.end()
