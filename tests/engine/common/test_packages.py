"""The hint for a missing extra names the place that Leaseforge was installed from."""

import json
import sys

import pytest

from leaseforge.common.packages import install_command

GIT = {"url": "https://example.com/jobs.git", "vcs_info": {"vcs": "git", "commit_id": "abc"}}


def install(folder, monkeypatch, installer, source):
    record = folder / "leaseforge-1.dist-info"
    record.mkdir()
    (record / "METADATA").write_text("Name: leaseforge\nVersion: 1\n")
    (record / "INSTALLER").write_text(f"{installer}\n")
    if source:
        (record / "direct_url.json").write_text(json.dumps(source).replace("HERE", str(folder)))
    monkeypatch.syspath_prepend(folder)
    monkeypatch.setattr(sys, "executable", "/my env/python")


@pytest.mark.parametrize(
    ("source", "arguments"),
    [
        ({"url": "file://HERE/my%20clone", "dir_info": {}}, "'HERE/my clone[all]'"),
        ({"url": "file://HERE", "dir_info": {"editable": True}}, "-e 'HERE[all]'"),
        ({"url": "file://HERE/built.whl", "archive_info": {}}, "'HERE/built.whl[all]'"),
        ({"url": "file://HERE/deleted.whl", "archive_info": {}}, "'/path/to/clone[all]'"),
        ({"url": "https://example.com/a.whl"}, "'leaseforge[all] @ https://example.com/a.whl'"),
        (GIT, "'leaseforge[all] @ git+https://example.com/jobs.git@abc'"),
        (None, "'/path/to/clone[all]'"),
    ],
)
def test_command_installs_from_the_same_source(source, arguments, tmp_path, monkeypatch):
    (tmp_path / "my clone").mkdir()
    (tmp_path / "built.whl").touch()
    install(tmp_path, monkeypatch, "pip", source)

    assert install_command("all") == f"'/my env/python' -m pip install {arguments}".replace("HERE", str(tmp_path))


@pytest.mark.parametrize(
    ("installer", "has_pip", "command"),
    [
        ("uv", True, "'/my env/python' -m pip install"),
        ("uv", False, "uv pip install --python '/my env/python'"),
        ("pip", False, "pip --python '/my env/python' install"),
    ],
)
def test_command_needs_no_activated_environment(installer, has_pip, command, tmp_path, monkeypatch):
    install(tmp_path, monkeypatch, installer, None)
    if not has_pip:
        monkeypatch.setitem(sys.modules, "pip", None)

    assert install_command("all") == f"{command} '/path/to/clone[all]'"
