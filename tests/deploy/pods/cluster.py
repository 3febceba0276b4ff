"""Runs commands against one cluster, and reports on our pods there."""

import json
import os
import subprocess
from pathlib import Path

from tests.deploy.kubernetes_rendering import NAMESPACE, ROOT, Manifest
from tests.support import Process, eventually_sync
from tests.support.processes import StartProcess
from tests.support.programs import find_program

WAIT_S = int(os.environ.get("LEASEFORGE_TEST_WAIT") or 300)
"""The limit for each command and each wait."""
KUBECTL = f"kubectl -n {NAMESPACE}"
_LOGS = "logs --all-containers --ignore-errors --timestamps --tail=200"


class Cluster:
    """The current context of `kubeconfig`, which may list several files."""

    def __init__(self, kubeconfig: str, start: StartProcess, *programs: str) -> None:
        folders = [str(Path(find_program(name)).parent) for name in ("kubectl", *programs)]
        self._env = os.environ | {"KUBECONFIG": kubeconfig, "PATH": os.pathsep.join(folders + os.get_exec_path())}
        self._start = start
        self._followed_logs: dict[str, Process] = {}

    def run(self, command: str, *, check: bool = True) -> str:
        """Runs a shell command and returns its output. Without `check` it may fail, and its errors are included."""
        errors = subprocess.PIPE if check else subprocess.STDOUT
        ended = subprocess.run(
            command,
            shell=True,
            env=self._env,
            cwd=ROOT,
            stdout=subprocess.PIPE,
            stderr=errors,
            text=True,
            timeout=WAIT_S,
        )
        assert ended.returncode == 0 or not check, f"{command}\n{ended.stdout}{ended.stderr}"
        return ended.stdout

    def start(self, arguments: str) -> Process:
        """Starts kubectl in the background."""
        return self._start(["sh", "-c", f"exec {KUBECTL} {arguments}"], env=self._env)

    def get(self, name: str) -> Manifest:
        return json.loads(self.run(f"{KUBECTL} get {name} -o json"))

    def list_pods(self, prefix: str = "") -> list[Manifest]:
        return [pod for pod in self.get("pods")["items"] if pod["metadata"]["name"].startswith(prefix)]

    def wait_until_ready(self) -> list[str]:
        """Waits until all pods are ready, and the autoscalers have their minimum. Returns the names of the pods."""

        def list_ready_pods():
            pods = self.list_pods()
            names = [pod["metadata"]["name"] for pod in pods]
            assert [name for name, pod in zip(names, pods, strict=True) if not _is_ready(pod)] == []
            for name, count in minimum.items():
                assert sum(pod.startswith(name) for pod in names) >= count, f"too few pods of {name}"
            return names

        scalers = [scaler["spec"] for scaler in self.get("hpa")["items"]]
        minimum = {"leaseforge-redis": 1} | {spec["scaleTargetRef"]["name"]: spec["minReplicas"] for spec in scalers}
        return eventually_sync(list_ready_pods, within_s=WAIT_S, every_s=2)

    def follow_logs(self, prefix: str) -> None:
        """Keeps the logs of pods for `report`. Kubernetes deletes them with the pod."""
        for pod in self.list_pods(prefix):
            name = pod["metadata"]["name"]
            self._followed_logs[name] = self.start(f"{_LOGS} --follow {name}")

    def report(self, *namespaces: str) -> None:
        """Prints the logs, the events and the state of all pods in these namespaces."""
        for name, follower in self._followed_logs.items():
            print(f"\n--- followed log of pod/{name}\n{follower.output()}")
        for namespace in namespaces:
            kubectl = f"kubectl -n {namespace}"
            for pod in self.run(f"{kubectl} get pods -o name").split():
                print(f"\n--- log of {pod}\n{self.run(f'{kubectl} {_LOGS} {pod}', check=False)}")
            for listing in ("events", "get pods -o wide"):
                print(f"\n--- {listing} in {namespace}\n{self.run(f'{kubectl} {listing}', check=False)}")


def _is_ready(pod: Manifest) -> bool:
    conditions = {condition["type"]: condition["status"] for condition in pod["status"].get("conditions", ())}
    return conditions.get("Ready") == "True" and "deletionTimestamp" not in pod["metadata"]
