"""The hint for a missing extra names the place that Leaseforge was installed from."""

import json

import pytest

from leaseforge.common.packages import install_command

GIT = {"url": "https://example.com/jobs.git", "vcs_info": {"vcs": "git", "commit_id": "abc"}}


@pytest.mark.parametrize(
    ("installer", "source", "command"),
    [
        ("pip", {"url": "file://HERE/my%20clone", "dir_info": {}}, "pip install 'HERE/my clone[all]'"),
        ("uv", {"url": "file://HERE", "dir_info": {"editable": True}}, "uv pip install -e 'HERE[all]'"),
        ("pip", {"url": "file://HERE/built.whl", "archive_info": {}}, "pip install 'HERE/built.whl[all]'"),
        ("pip", {"url": "file://HERE/deleted.whl", "archive_info": {}}, "pip install '/path/to/clone[all]'"),
        ("pip", {"url": "https://example.com/a.whl"}, "pip install 'leaseforge[all] @ https://example.com/a.whl'"),
        ("pip", GIT, "pip install 'leaseforge[all] @ git+https://example.com/jobs.git@abc'"),
        ("pip", None, "pip install '/path/to/clone[all]'"),
    ],
)
def test_command_installs_from_the_same_source(installer, source, command, tmp_path, monkeypatch):
    (tmp_path / "my clone").mkdir()
    (tmp_path / "built.whl").touch()
    record = tmp_path / "leaseforge-1.dist-info"
    record.mkdir()
    (record / "METADATA").write_text("Name: leaseforge\nVersion: 1\n")
    (record / "INSTALLER").write_text(f"{installer}\n")
    if source:
        (record / "direct_url.json").write_text(json.dumps(source).replace("HERE", str(tmp_path)))
    monkeypatch.syspath_prepend(tmp_path)

    assert install_command("all") == command.replace("HERE", str(tmp_path))
