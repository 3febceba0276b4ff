"""`make test-pods` cannot harm the caller's clusters. These tests start no pod."""

import json
import os
import re

import pytest
import yaml

from tests.deploy.control_plane import running_control_plane
from tests.deploy.kubernetes_rendering import KUBERNETES, NAMESPACE
from tests.deploy.pods.installation import install_in_context, install_in_kind
from tests.support.programs import find_program

pytestmark = pytest.mark.system

KIND_OVERLAY = KUBERNETES / "overlays/kind"


@pytest.fixture
def kubernetes(tmp_path_factory, monkeypatch):
    """The caller's cluster. Its context `test` is not the current one."""
    with running_control_plane(tmp_path_factory.mktemp("kubernetes")) as plane:
        callers_file = plane.folder / "caller.kubeconfig"
        config = json.loads((plane.folder / "admin.kubeconfig").read_text()) | {"current-context": "production"}
        callers_file.write_text(json.dumps(config))
        monkeypatch.setenv("KUBECONFIG", str(callers_file))
        monkeypatch.setenv("KUBECACHEDIR", str(plane.folder / "cache"))
        yield plane
        assert json.loads(callers_file.read_text()) == config


def write_overlay(folder, **entries):
    folder.mkdir()
    resources = [os.path.relpath(KIND_OVERLAY, folder)]
    (folder / "kustomization.yaml").write_text(yaml.safe_dump({"resources": resources, **entries}))
    return folder


def test_an_existing_namespace_stays_as_it_is(kubernetes, tmp_path):
    kubernetes.kubectl("create", "namespace", NAMESPACE)
    listing = ("get", "--namespace", NAMESPACE, "--output=yaml", "namespaces,secrets,deployments")
    before = kubernetes.kubectl(*listing)

    with pytest.raises(AssertionError, match="already exists"), install_in_context(tmp_path, KIND_OVERLAY, "test"):
        pass

    assert kubernetes.kubectl(*listing) == before


def test_a_failed_installation_is_reported_and_removed(kubernetes, tmp_path, capsys):
    no_server = {"$patch": "delete", "apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "any"}}
    patch = {"target": {"kind": "Deployment", "name": "leaseforge-server"}, "patch": json.dumps(no_server)}
    overlay = write_overlay(tmp_path / "overlay", patches=[patch])

    with pytest.raises(AssertionError, match="not found"), install_in_context(tmp_path, overlay, "test"):
        pass

    assert "--- events" in capsys.readouterr().out
    assert kubernetes.kubectl("get", f"namespace/{NAMESPACE}", "--output=jsonpath={.status.phase}") == "Terminating"
    created = kubernetes.kubectl("get", "--all-namespaces", "--output=name", "deployments,ingresses,ingressclasses")
    assert created.split() == ["deployment.apps/leaseforge-worker"]


@pytest.mark.parametrize("entries", [{"namespace": "shop"}, {"namespace": NAMESPACE, "resources": ["issuer.yaml"]}])
def test_an_overlay_that_reaches_outside_our_namespace_is_refused(tmp_path, monkeypatch, entries):
    monkeypatch.setenv("KUBECONFIG", os.devnull)
    overlay = write_overlay(tmp_path / "overlay", **entries)
    (overlay / "issuer.yaml").write_text("apiVersion: cert-manager.io/v1\nkind: ClusterIssuer\nmetadata: {name: a}")

    with pytest.raises(AssertionError, match="outside the namespace"), install_in_context(tmp_path, overlay, "test"):
        pass


def test_kind_gets_a_new_name_and_kubeconfig_and_its_cluster_is_removed(tmp_path, monkeypatch):
    kind = tmp_path / "kind"
    kind.write_text(f'#!/bin/sh\necho "$KUBECONFIG $*" >>{tmp_path}/calls\n[ "$1" != load ]\n')
    kind.chmod(0o755)
    (tmp_path / "kubectl").symlink_to(find_program("true"))
    monkeypatch.setattr("tests.deploy.pods.cluster.find_program", tmp_path.joinpath)

    with pytest.raises(AssertionError, match="kind load"), install_in_kind(tmp_path, KIND_OVERLAY):
        pass

    calls = re.findall(r"^(\S+) (\w+) \S+ --name (\S+)", (tmp_path / "calls").read_text(), re.MULTILINE)
    name = calls[0][2]
    assert re.fullmatch(r"leaseforge-test-\w{8}", name)
    assert calls == [(str(tmp_path / "kubeconfig"), verb, name) for verb in ("create", "load", "delete")]
