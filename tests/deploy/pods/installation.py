"""Installs Leaseforge with the commands of kubernetes.md: in a new kind cluster, or in a cluster of the caller.

Both functions yield the cluster and the URL of the servers. They report on the pods after an error, and clean up.
"""

import os
import secrets
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager
from pathlib import Path
from shlex import quote
from string import Template

import yaml

from tests.deploy.kubernetes_rendering import KUBERNETES, NAMESPACE, Manifest, build, rendered
from tests.deploy.pods.cluster import KUBECTL, WAIT_S, Cluster
from tests.support import free_port
from tests.support.docs import sources
from tests.support.processes import ProcessGroup

INSTALL, CREATE_ADMIN = sources("operations/kubernetes.md", "sh")[:2]
_CREATE_NAMESPACE = f"kubectl create namespace {NAMESPACE}\n"
_SET_UP_KIND, _DEPLOY = INSTALL.split(_CREATE_NAMESPACE)


@contextmanager
def install_in_kind(folder: Path, overlay: Path) -> Iterator[tuple[Cluster, str]]:
    """Creates a cluster with a random name, its own kubeconfig and a free port. Requests go through Traefik."""
    name, port = f"leaseforge-test-{secrets.token_hex(4)}", free_port()
    config = yaml.safe_load((KUBERNETES / "kind-config.yaml").read_text())
    config["nodes"][0]["extraPortMappings"][0]["hostPort"] = port
    (folder / "kind.yaml").write_text(yaml.safe_dump(config))
    commands = _replace(_SET_UP_KIND, "--name leaseforge ", f"--name {name} ")
    commands = _replace(commands, "deploy/kubernetes/kind-config.yaml", quote(str(folder / "kind.yaml")))
    with ProcessGroup(folder) as start, ExitStack() as cleanup:
        cluster = Cluster(str(folder / "kubeconfig"), start, "kind")
        cleanup.callback(cluster.run, f"kind delete cluster --name {name}")
        create_cluster, other_commands = commands.split("\n", 1)
        _run_lines(cluster, create_cluster)
        with _reporting_errors(cluster, "traefik", NAMESPACE):
            _run_lines(cluster, other_commands + _CREATE_NAMESPACE)
            _deploy(cluster, overlay)
            yield cluster, f"http://127.0.0.1:{port}"


@contextmanager
def install_in_context(folder: Path, overlay: Path, context: str) -> Iterator[tuple[Cluster, str]]:
    """Creates our namespace, and changes nothing outside it. Requests go to the Service."""
    # The Ingress has no host, so the cluster's own controller would send other people's requests to it.
    manifests = [manifest for manifest in build(overlay) if manifest["kind"] != "Ingress"]
    _check_namespace(manifests)
    (folder / "manifests.yaml").write_text(yaml.safe_dump_all(manifests))
    (folder / "kustomization.yaml").write_text("resources: [manifests.yaml]")
    # The first file selects the context, so the caller's files stay unchanged.
    (folder / "kubeconfig").write_text(yaml.safe_dump({"current-context": context}))
    callers_files = os.environ.get("KUBECONFIG") or Path.home() / ".kube/config"
    with ProcessGroup(folder) as start, ExitStack() as cleanup:
        cluster = Cluster(f"{folder / 'kubeconfig'}{os.pathsep}{callers_files}", start)
        _run_lines(cluster, _CREATE_NAMESPACE)  # fails if it exists
        cleanup.callback(cluster.run, f"kubectl delete namespace {NAMESPACE} --wait=false")
        with _reporting_errors(cluster, NAMESPACE):
            _deploy(cluster, folder)
            yield cluster, _start_relay(cluster, folder)


def _check_namespace(manifests: Sequence[Manifest]) -> None:
    # Kustomize also gives a namespace to cluster-wide objects of kinds that it does not know.
    known_kinds = {manifest["kind"] for manifest in rendered("kind")}
    for manifest in manifests:
        kind, metadata = manifest["kind"], manifest["metadata"]
        assert kind in known_kinds, f"the overlay adds the kind {kind}, which may act outside the namespace"
        namespace = metadata["name"] if kind == "Namespace" else metadata.get("namespace")
        assert namespace == NAMESPACE, f"the overlay's {kind} {metadata['name']} is outside the namespace {NAMESPACE}"


def _deploy(cluster: Cluster, overlay: Path) -> None:
    _run_lines(cluster, _replace(_DEPLOY, "deploy/kubernetes/overlays/kind", quote(str(overlay))))


def _start_relay(cluster: Cluster, folder: Path) -> str:
    """Returns a local URL for the Service."""
    [server] = cluster.get("deploy/leaseforge-server")["spec"]["template"]["spec"]["containers"]
    address = cluster.get("service/leaseforge-server")["spec"]["clusterIP"]
    relay = Template(Path(__file__).with_name("relay.yaml").read_text())
    (folder / "relay.yaml").write_text(relay.substitute(image=server["image"], service_address=address))
    cluster.run(f"{KUBECTL} create -f {quote(str(folder / 'relay.yaml'))}")
    cluster.wait_until_ready()
    port = free_port()
    cluster.start(f"port-forward --address 127.0.0.1 relay {port}:8080").wait_for_output("Forwarding", within_s=WAIT_S)
    return f"http://127.0.0.1:{port}"


def _replace(commands: str, old: str, new: str) -> str:
    assert old in commands, f"kubernetes.md no longer has {old!r}"
    return commands.replace(old, new)


def _run_lines(cluster: Cluster, commands: str) -> None:
    for command in commands.splitlines():
        print(f"$ {command}")
        cluster.run(command)


@contextmanager
def _reporting_errors(cluster: Cluster, *namespaces: str) -> Iterator[None]:
    try:
        yield
    except Exception:
        cluster.report(*namespaces)
        raise
