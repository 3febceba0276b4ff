"""The machines of docs/operations/high-availability.md, as processes on loopback addresses.

Files and commands are those of the page. Only addresses, ports and folders are substituted.
"""

import os
import re
import shlex
import shutil
import subprocess
import sys
from pathlib import Path

import redis
from redis.backoff import NoBackoff
from redis.retry import Retry

from tests.support.docs import ROOT, code_blocks
from tests.support.ports import free_port
from tests.support.processes import Process, StartProcess
from tests.support.programs import find_program
from tests.support.servers import server_binary
from tests.support.waiting import eventually_sync

PAGE = ROOT / "docs" / "operations" / "high-availability.md"
ADMIN = {"username": "admin", "password": "ADMIN_PASSWORD"}


def host(machine: int) -> str:
    return f"127.0.0.{machine}"


class DocumentedRedis:
    """Machines are numbered like their addresses on the page."""

    def __init__(self, folder: Path, start: StartProcess) -> None:
        self.port, self.sentinel_port = free_port(), free_port()
        self.servers: dict[int, Process] = {}
        self.sentinels: dict[int, Process] = {}
        self.users = folder / "users.acl"
        self._folder = folder
        self._start = start
        printed = self.paste(self.block("acl --generate"))
        self.passwords = dict(re.findall(r"^leaseforge-(\w+): (\S+)$", printed, re.MULTILINE))

    def block(self, text: str, machine: int = 1) -> str:
        """Returns the code block that contains `text`."""
        [source] = [block.source for block in code_blocks(PAGE) if text in block.source]
        source = source.replace("192.0.2.", "127.0.0.").replace("THIS_MACHINE", host(machine))
        assert set(re.findall(r"\d+\.\d+\.\d+(?=\.\d)", source)) <= {"127.0.0"}
        source = re.sub(r"\b(2?)6379\b", lambda port: str(self.sentinel_port if port[1] else self.port), source)
        return re.sub(r"/(etc|var/lib)/redis", str(self._folder / host(machine)), source)

    def paste(self, commands: str) -> str:
        """Runs shell commands, and returns what they print."""
        folders = (Path(sys.executable).parent, server_binary("redis").path.parent, os.environ["PATH"])
        env = {"PATH": os.pathsep.join(map(str, folders)), "REDISCLI_AUTH": ADMIN["password"]}
        ended = subprocess.run(
            ["sh", "-ec", commands], cwd=self._folder, env=env, capture_output=True, text=True, timeout=60, check=False
        )
        assert ended.returncode == 0, ended.stdout + ended.stderr
        return ended.stdout + ended.stderr

    def url(self, role: str) -> str:
        url = shlex.split(self.block("sentinel://"))[1].partition("=")[2]
        return url.replace("worker:WORKER_PASSWORD", f"{role}:{self.passwords[role]}")

    def check(self) -> str:
        return self.paste(self.block("sentinel://").replace("WORKER_PASSWORD", self.passwords["worker"]))

    def install(self, machine: int, *, primary: int = 1) -> None:
        """Writes the files of a machine, and starts its Redis."""
        folder = self._folder / host(machine)
        folder.mkdir()
        shutil.copy(self.users, folder)
        for name in ("redis.conf", "sentinel.conf"):
            text = self.block(f"# /etc/redis/{name}", machine)
            text = text.replace(f"{host(1)} {self.port}", f"{host(primary)} {self.port}")
            (folder / name).write_text(re.sub(r"replicaof .*", "", text) if machine == primary else text)
        self.start_server(machine)

    def start_server(self, machine: int) -> None:
        self.servers[machine] = self._start_line(machine, 0)
        self.servers[machine].wait_for_output("Ready to accept connections")

    def start_sentinel(self, machine: int) -> None:
        self.sentinels[machine] = self._start_line(machine, 1)
        self.sentinels[machine].wait_for_output("+monitor")

    def _start_line(self, machine: int, line: int) -> Process:
        program, *arguments = self.block("--sentinel", machine).splitlines()[line].split()
        return self._start([find_program(program), *arguments], cwd=self._folder / host(machine))

    def send(self, machine: int, *command: object, to_sentinel: bool = False):
        port = self.sentinel_port if to_sentinel else self.port
        retry = Retry(NoBackoff(), 2)  # Sentinel closes all connections of a server whose role it changes
        with redis.Redis(host(machine), port, retry=Retry(NoBackoff(), 0), decode_responses=True, **ADMIN) as client:
            return retry.call_with_retry(lambda: client.execute_command(*command), lambda error: None)

    def wait_for_replicas(self, primary: int) -> None:
        eventually_sync(lambda: self.send(primary, "INFO").get("min_slaves_good_slaves") == 2, within_s=90, every_s=0.2)

    def wait_for_sentinels(self) -> None:
        """Waits until each running Sentinel knows exactly two replicas and two other Sentinels."""

        def knows_all(machine: int) -> bool:
            known = self.send(machine, "INFO", "sentinel", to_sentinel=True)["master0"]
            return (known["status"], known["slaves"], known["sentinels"]) == ("ok", 2, 3)

        eventually_sync(lambda: all(map(knows_all, self.sentinels)), within_s=90, every_s=0.2)

    def wait_for_promotion(self) -> int:
        """Returns the machine that took over from the first one."""
        return eventually_sync(
            lambda: next((each for each in (2, 3) if self.send(each, "ROLE")[0] == "master"), 0),
            within_s=120,
            every_s=0.2,
        )
