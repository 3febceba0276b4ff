"""The Redis container of Compose or Kubernetes as a process of Debian's redis-server.

Its command, files and users are the shipped ones. Only the container's folders and the port are substituted.
"""

import os
import re
import shutil
import signal
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path

import redis
from redis.backoff import NoBackoff
from redis.retry import Retry

from tests.deploy.kubernetes_rendering import Manifest, containers, named, workloads
from tests.support import Process, eventually_sync
from tests.support.servers import server_binary

_CONTAINER_PATH = re.compile(r"(?<![\w/.])(?=/(?:data|run|etc)\b)")


@dataclass(frozen=True)
class Container:
    """A command with its mounts. `files` are texts, or files of the host that each start reads again."""

    command: Sequence[str]
    files: Mapping[str, str | Path]
    folders: Sequence[str]
    environment: Mapping[str, str] = field(default_factory=dict)


def compose_container(composition: Manifest) -> Container:
    """Returns the Redis of a composition."""
    service = composition["services"]["redis"]
    mounts = service["volumes"]
    files = {mount["target"]: Path(mount["source"]) for mount in mounts if mount["type"] == "bind"}
    for secret in service["secrets"]:
        files[f"/run/secrets/{secret['source']}"] = Path(composition["secrets"][secret["source"]]["file"])
    folders = [mount["target"] for mount in mounts if mount["type"] == "volume"]
    folders += [mount.partition(":")[0] for mount in service["tmpfs"]]
    return Container(service["command"], files, folders, service.get("environment", {}))


def pod_container(manifests: Sequence[Manifest], secret: Path) -> Container:
    """Returns the Redis of some manifests. The folder `secret` has a file for each key of its Secret."""
    template = dict(workloads(manifests))["leaseforge-redis"]
    [container] = containers(template)
    volumes = {volume["name"]: volume for volume in template["spec"]["volumes"]}
    files, folders = {}, []
    for mount in container["volumeMounts"]:
        volume, folder = volumes.get(mount["name"], {}), mount["mountPath"]
        if "configMap" in volume:
            data = named(manifests, "ConfigMap", volume["configMap"]["name"])["data"]
            files |= {f"{folder}/{name}": text for name, text in data.items()}
        elif "secret" in volume:
            files |= {f"{folder}/{item['path']}": secret / item["key"] for item in volume["secret"]["items"]}
        else:
            folders.append(folder)
    return Container(container["command"], files, folders)


class ShippedRedis:
    """Runs containers below `root`. Only the folder `data` outlives them."""

    def __init__(self, root: Path, port: int) -> None:
        self.root = root
        self.port = port
        self.data = root / "data"
        self.process: Process | None = None
        self.program = server_binary("redis").path
        root.mkdir(exist_ok=True)

    @property
    def is_running(self) -> bool:
        return self.process is not None and self.process.returncode is None

    def substitute(self, text: str) -> str:
        """Moves the container's paths in a text below the root."""
        return _CONTAINER_PATH.sub(str(self.root), text)

    def start(self, container: Container) -> bool:
        """Returns true when Redis passes its health check, or false when the container has ended."""
        assert not self.is_running
        self._mount(container)
        path = f"{self.program.parent}{os.pathsep}{os.environ['PATH']}"
        argv = [*map(self.substitute, container.command), "--port", str(self.port), "--bind", "127.0.0.1"]
        log = self.root / "redis.log"
        log.write_text("")
        self.process = Process(argv, output_file=log, env={**container.environment, "PATH": path})
        eventually_sync(lambda: not self.is_running or self._is_healthy(), within_s=60)
        return self.is_running

    def stop(self, number: signal.Signals = signal.SIGTERM) -> None:
        if self.process is not None:
            self.process.signal(number)
            self.process.wait(within_s=60)

    def _mount(self, container: Container) -> None:
        for name in ("run", "etc", "tmp"):
            shutil.rmtree(self.root / name, ignore_errors=True)
        for folder in container.folders:
            (self.root / folder.lstrip("/")).mkdir(parents=True, exist_ok=True)
        for target, source in container.files.items():
            file = self.root / target.lstrip("/")
            file.parent.mkdir(parents=True, exist_ok=True)
            file.write_text(self.substitute(source.read_text() if isinstance(source, Path) else source))

    def _is_healthy(self) -> bool:
        try:
            with redis.Redis(
                "127.0.0.1", self.port, username="health", password="health", retry=Retry(NoBackoff(), 0)
            ) as client:
                return bool(client.ping())
        except redis.RedisError:
            return False
