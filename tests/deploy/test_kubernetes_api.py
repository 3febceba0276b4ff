"""The manifests in a real kube-apiserver, and their Ingress in a real Traefik. `make test-kubernetes` runs this."""

import re
from collections.abc import Iterator
from contextlib import suppress
from copy import deepcopy

import httpx
import pytest
import yaml

from tests.deploy.control_plane import ControlPlane, running_control_plane
from tests.deploy.kubernetes_rendering import (
    KUBERNETES,
    NAMESPACE,
    ROOT,
    VARIANTS,
    Manifest,
    containers,
    named,
    rendered,
    workloads,
)
from tests.support import eventually_sync, free_port
from tests.support.leaseforge_processes import SharedServer
from tests.support.processes import StartProcess
from tests.support.programs import find_program

pytestmark = [pytest.mark.system, pytest.mark.timeout(300)]

TRAEFIK = list(yaml.safe_load_all((KUBERNETES / "kind-traefik.yaml").read_text("utf-8")))
CUSTOM_KINDS = {
    "ScaledObject": "keda.sh/v1alpha1",
    **dict.fromkeys(("PodMonitor", "PrometheusRule", "ServiceMonitor"), "monitoring.coreos.com/v1"),
}
DRY_RUN = ("create", "--dry-run=server", "--filename=-")


def define_kind(kind: str, api_version: str) -> Manifest:
    """Returns a definition that accepts any field. test_kubernetes_manifests.py checks the fields."""
    group, version = api_version.split("/")
    schema = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
    return {
        "apiVersion": "apiextensions.k8s.io/v1",
        "kind": "CustomResourceDefinition",
        "metadata": {"name": f"{kind.lower()}s.{group}"},
        "spec": {
            "group": group,
            "scope": "Namespaced",
            "names": {"kind": kind, "plural": f"{kind.lower()}s"},
            "versions": [{"name": version, "served": True, "storage": True, "schema": schema}],
        },
    }


@pytest.fixture(scope="module")
def kubernetes(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ControlPlane]:
    with running_control_plane(tmp_path_factory.mktemp("kubernetes")) as plane:
        plane.apply([define_kind(*entry) for entry in CUSTOM_KINDS.items()])
        plane.kubectl("wait", "--for=condition=Established", "--timeout=90s", "customresourcedefinitions", "--all")
        yield plane


def make_pod(name: str, template: Manifest, namespace: str = NAMESPACE) -> Manifest:
    """Returns the pod that a controller would create from a template."""
    spec = deepcopy(template["spec"])
    if name == "leaseforge-redis":
        spec["volumes"].append({"name": "data", "persistentVolumeClaim": {"claimName": "data-leaseforge-redis-0"}})
    metadata = {"name": name, "namespace": namespace, **template["metadata"]}
    return {"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec}


@pytest.mark.parametrize("variant", VARIANTS)
def test_every_variant_applies_and_its_pods_are_admitted(kubernetes: ControlPlane, variant: str) -> None:
    pods = [make_pod(*workload) for workload in workloads(rendered(variant))]

    kubernetes.apply(rendered(variant))

    assert kubernetes.kubectl(*DRY_RUN, manifests=pods).count("created") == len(pods)


def test_the_job_that_checks_a_backup_is_admitted_and_has_the_image_of_redis(kubernetes: ControlPlane) -> None:
    job = yaml.safe_load((KUBERNETES / "check-backup.yaml").read_text())
    template = job["spec"]["template"]
    kubernetes.apply(rendered("kind"))

    for _ in ("new", "left by an earlier restore"):
        kubernetes.kubectl("replace", "--force", "--filename=-", manifests=[job])
    kubernetes.kubectl(*DRY_RUN, manifests=[make_pod("check-backup", template, "leaseforge")])

    [check], [redis] = containers(template), containers(dict(workloads(rendered("kind")))["leaseforge-redis"])
    assert check["image"] == redis["image"]


def test_the_namespace_refuses_a_pod_that_is_not_restricted(kubernetes: ControlPlane) -> None:
    kubernetes.apply(rendered("prod"))
    pod = make_pod(*next(workloads(rendered("prod"))))
    del pod["spec"]["securityContext"]["seccompProfile"]

    assert 'violates PodSecurity "restricted' in kubernetes.try_kubectl(*DRY_RUN, manifests=[pod]).stderr


def test_the_printed_command_removes_the_autoscaler_that_would_block_keda(kubernetes: ControlPlane) -> None:
    [command] = re.findall(
        r"^kubectl (.* delete hpa .*)$", (ROOT / "docs/operations/kubernetes.md").read_text("utf-8"), re.M
    )
    autoscalers = ("get", "hpa", f"--namespace={NAMESPACE}")
    kubernetes.apply(rendered("prod"))
    kubernetes.apply(rendered("prod, scaled by what waits"))
    assert "leaseforge-worker" in kubernetes.kubectl(*autoscalers)

    kubernetes.kubectl(*command.split())
    kubernetes.apply(rendered("prod, scaled by what waits"))

    assert "leaseforge-worker" not in kubernetes.kubectl(*autoscalers)


def test_the_traefik_for_kind_leads_to_the_server(
    kubernetes: ControlPlane, api_server: SharedServer, processes: StartProcess
) -> None:
    [(name, template)] = workloads(TRAEFIK)
    [container] = containers(template)
    kubernetes.apply([*TRAEFIK, *rendered("kind")])
    kubernetes.kubectl(*DRY_RUN, manifests=[make_pod(name, template, "traefik")])
    # No pod runs here, so the Service names a server process on this machine.
    service = deepcopy(named(rendered("kind"), "Service", "leaseforge-server"))
    server_port = {"name": "http", "port": httpx.URL(api_server.process.url).port}
    service["spec"] = {"type": "ExternalName", "externalName": "localhost", "ports": [server_port]}
    kubernetes.kubectl("replace", "--filename=-", manifests=[service])
    token = kubernetes.kubectl("create", "token", template["spec"]["serviceAccountName"], "--namespace=traefik")
    address = f"127.0.0.1:{free_port()}"
    arguments = [text.replace(f":{container['ports'][0]['containerPort']}", address) for text in container["args"]]

    traefik = processes(
        [find_program("traefik"), *arguments, "--providers.kubernetesIngress.allowExternalNameServices=true"],
        env={"KUBECONFIG": str(kubernetes.write_kubeconfig(name, token.strip())), "KUBERNETES_SERVICE_HOST": None},
    )

    def get_livez() -> bool:
        traefik.check_running()
        with suppress(httpx.TransportError):
            reply = httpx.get(f"http://{address}/livez")
            assert reply.text == '{"status":"ok"}', traefik.output()
            return True
        return False

    eventually_sync(get_livez, within_s=60, every_s=0.2)
    assert "forbidden" not in traefik.output()
    kubernetes.kubectl("delete", "--filename=-", manifests=[service])
