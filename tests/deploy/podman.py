"""A rootless Podman that the real Compose talks to. It has no network, so it can pull nothing.

All containers join the network of one container, because Podman cannot create networks without root or a host's help.
"""

import os
import signal
import subprocess
import threading
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path

from tests.deploy.composition import compose_command
from tests.deploy.images import BASE, Images
from tests.support import Process, eventually_sync

OVERRIDE = """
services:
  redis: &joined
    network_mode: container:network
    networks: !reset []
    ports: !reset []
    volumes: ["./hosts:/etc/hosts:ro"]
  server: *joined
  worker: *joined
  gateway: *joined
  server-image: &offline
    build: {network: host, args: {PIP_NO_INDEX: "1"}}
  worker-image: *offline
"""


class Podman:
    """Runs the images of a store."""

    def __init__(self, images: Images) -> None:
        self._images = images
        # crun refuses to run without cgroups.
        self._program = ["podman", *images.store_options, "--runtime=runc", "--cgroup-manager=cgroupfs"]
        self._socket = images.home / "podman.sock"
        self.folder = images.context / "deploy" / "compose"

    def run(self, *arguments: str) -> str:
        return self._images.as_builder(*self._program, *arguments).strip()

    def compose(self, *arguments: str, variables: Mapping[str, str]) -> str:
        """Runs Docker Compose in the folder of the shipped file."""
        env = {name: os.environ[name] for name in ("HOME", "PATH")}
        # Podman has no BuildKit. It ignores `start_interval`, for which Compose asks for this version.
        env |= {"DOCKER_HOST": f"unix://{self._socket}", "DOCKER_BUILDKIT": "0", "DOCKER_API_VERSION": "1.44"}
        argv = [*compose_command(), *arguments]
        ended = subprocess.run(
            argv, cwd=self.folder, env=env | dict(variables), capture_output=True, text=True, timeout=2000, check=False
        )
        assert ended.returncode == 0, f"{argv}\n{ended.stdout[-4000:]}{ended.stderr[-4000:]}"
        return ended.stdout

    @contextmanager
    def serving(self, log: Path) -> Iterator[None]:
        (self.folder / "compose.override.yaml").write_text(OVERRIDE)
        (self.folder / "hosts").write_text("127.0.0.1 localhost redis\n")
        service = [*self._program, "system", "service", "--time=0", f"unix://{self._socket}"]
        argv = self._images.builder.command(
            *self._program, "unshare", "unshare", "--net", *service, home=self._images.home
        )
        is_done = threading.Event()
        health_checks = threading.Thread(target=self._check_health, args=(is_done,))
        try:
            network = ("--name=network", "--network=none", "--stop-timeout=0")
            self.run("run", "--detach", *network, BASE, "sleep", "infinity")
            with Process(argv, output_file=log, cwd=Path("/")) as process:
                eventually_sync(lambda: process.check_running() or self._socket.exists())
                health_checks.start()
                try:
                    yield
                finally:
                    is_done.set()
                    health_checks.join()
                    os.killpg(process.pid, signal.SIGTERM)
        finally:
            # Newest first, because the others depend on the container with the network.
            for name in reversed(self.run("ps", "--all", "--quiet", "--sort=created").split()):
                self.run("rm", "--force", "--depend", "--ignore", "--time=0", name)
            for file in self._images.home.glob("libpod/tmp/pause.pid"):
                os.kill(int(file.read_text()), signal.SIGKILL)

    def _check_health(self, is_done: threading.Event) -> None:
        """Without systemd, Podman runs no health check by itself."""
        while not is_done.wait(2):
            for name in self.run("ps", "--quiet", "--filter=health=starting", "--filter=health=unhealthy").split():
                argv = self._images.builder.command(*self._program, "healthcheck", "run", name, home=self._images.home)
                subprocess.run(argv, cwd="/", capture_output=True, timeout=120, check=False)
