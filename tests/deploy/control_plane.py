"""A real kube-apiserver with etcd, on loopback. It has no nodes and no controllers, so no pod runs."""

import json
import subprocess
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

import yaml

from tests.deploy.kubernetes_rendering import Manifest
from tests.deploy.proxies import certificate
from tests.support import eventually_sync, free_port
from tests.support.processes import ProcessGroup
from tests.support.programs import find_program

_ADMIN_TOKEN = "admin-token"


@dataclass(frozen=True)
class ControlPlane:
    """A running API server."""

    url: str
    ca_file: Path
    folder: Path

    def write_kubeconfig(self, name: str, token: str) -> Path:
        """Writes the configuration of a client that logs in with a token."""
        file = self.folder / f"{name}.kubeconfig"
        config = {
            "clusters": [{"name": "test", "cluster": {"server": self.url, "certificate-authority": str(self.ca_file)}}],
            "users": [{"name": name, "user": {"token": token}}],
            "contexts": [{"name": "test", "context": {"cluster": "test", "user": name}}],
            "current-context": "test",
        }
        file.write_text(json.dumps(config))
        return file

    def try_kubectl(self, *arguments: str, manifests: Sequence[Manifest] = ()) -> subprocess.CompletedProcess[str]:
        """Runs kubectl as the administrator, with the manifests as its input. A warning is an error."""
        argv = [find_program("kubectl"), "--warnings-as-errors", *arguments]
        env = {"HOME": str(self.folder), "KUBECONFIG": str(self.folder / "admin.kubeconfig")}
        text = yaml.safe_dump_all(manifests)
        return subprocess.run(argv, input=text, env=env, capture_output=True, text=True, timeout=100, check=False)

    def kubectl(self, *arguments: str, manifests: Sequence[Manifest] = ()) -> str:
        """Returns the output of a command that must succeed."""
        ended = self.try_kubectl(*arguments, manifests=manifests)
        assert ended.returncode == 0, ended.stderr
        return ended.stdout

    def apply(self, manifests: Sequence[Manifest]) -> None:
        """Applies manifests. Unknown fields are errors."""
        self.kubectl("apply", "--validate=strict", "--filename=-", manifests=manifests)


@contextmanager
def running_control_plane(folder: Path) -> Iterator[ControlPlane]:
    """Starts etcd and an API server with RBAC and the default admission plugins, such as Pod Security."""
    port = free_port(following=2)
    etcd_url, peer_url = f"http://127.0.0.1:{port + 1}", f"http://127.0.0.1:{port + 2}"
    certificate_file, key_file = certificate(folder)
    (folder / "tokens.csv").write_text(f"{_ADMIN_TOKEN},admin,admin,system:masters\n")
    etcd = [
        find_program("etcd"),
        f"--data-dir={folder / 'etcd'}",
        f"--listen-client-urls={etcd_url}",
        f"--advertise-client-urls={etcd_url}",
        f"--listen-peer-urls={peer_url}",
        f"--initial-advertise-peer-urls={peer_url}",
        f"--initial-cluster=default={peer_url}",
    ]
    api_server = [
        find_program("kube-apiserver"),
        f"--etcd-servers={etcd_url}",
        "--bind-address=127.0.0.1",
        "--advertise-address=127.0.0.1",
        "--endpoint-reconciler-type=none",  # the others refuse a loopback address
        f"--secure-port={port}",
        f"--tls-cert-file={certificate_file}",
        f"--tls-private-key-file={key_file}",
        f"--token-auth-file={folder / 'tokens.csv'}",
        "--authorization-mode=RBAC",
        "--service-account-issuer=https://localhost",
        f"--service-account-key-file={certificate_file}",
        f"--service-account-signing-key-file={key_file}",
        "--service-cluster-ip-range=10.96.0.0/16",
    ]
    plane = ControlPlane(f"https://127.0.0.1:{port}", certificate_file, folder)
    plane.write_kubeconfig("admin", _ADMIN_TOKEN)
    with ProcessGroup(folder) as start:
        start(etcd).wait_for_output("ready to serve client requests")
        process = start(api_server)

        def is_ready() -> bool:
            process.check_running()
            return plane.try_kubectl("get", "--raw=/readyz").returncode == 0

        eventually_sync(is_ready, within_s=100, every_s=0.5)
        yield plane
