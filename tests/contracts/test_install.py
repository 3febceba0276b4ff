"""`.ci/install` chooses the right installer, and the lock of `make test` is enough to collect all tests."""

import os
import re
import shlex
import subprocess
import sys
from importlib.metadata import packages_distributions

import pytest
from packaging.utils import canonicalize_name

from tests.support.docs import ROOT

MIRROR = "http://127.0.0.1:1/simple"
NOT_COLLECTED = (
    "bench/features/apps/",
    "bench/peers/apps/",
    "bench/peers/programs/",
    "tests/api/openapi/hooks.py",
    "tests/auth/oidc/providers/canaille_provider.py",
)
"""Only child processes of benchmarks and slow tests import these files."""


def locked(name):
    """Returns the lines of a lock that pin a version, without their conditions."""
    return set(re.findall(r"^[a-z][^ ]+==[^ ]+", (ROOT / f"deploy/locks/{name}.lock").read_text(), re.MULTILINE))


def test_each_lock_includes_the_one_before_it():
    assert locked("run") < locked("test") < locked("dev")


@pytest.mark.slow
def test_no_test_file_needs_more_than_the_test_lock_to_be_collected():
    missing = {pin.partition("==")[0] for pin in locked("dev") - locked("test")}
    modules = {
        module for module, owners in packages_distributions().items() if set(map(canonicalize_name, owners)) <= missing
    }
    modules.discard("tests")  # a package ships its own by mistake
    files = [file for folder in ("bench", "e2e", "tests") for file in (ROOT / folder).rglob("*.py")]

    needing_more = [
        file
        for file in files
        if not str(file.relative_to(ROOT)).startswith(NOT_COLLECTED)
        and modules.intersection(re.findall(r"^(?:import|from) (\w+)", file.read_text("utf-8"), re.MULTILINE))
    ]

    assert modules
    assert ROOT / "tests/conftest.py" in files
    assert needing_more == [], "import the package inside the test, or add it to the group `test`"


@pytest.fixture
def install(tmp_path):
    """Runs the script, and returns its installations. They are only recorded; pip's settings are real."""
    log, fetched = tmp_path / "log", tmp_path / "fetched-uv"
    log.touch()

    def write_program(path, body):
        path.parent.mkdir(exist_ok=True)
        path.write_text(f"#!/bin/sh\n{body}\n")
        path.chmod(0o755)

    def run(*, uv_on_path=None, fetched_uv="exit", **env):
        recorder = '[ "$1" = --version ] && exit\necho "{} $*" >> log\n{}'
        write_program(fetched, recorder.format("fetched-uv", fetched_uv))
        write_program(tmp_path / "bin/uv", recorder.format("uv", uv_on_path) if uv_on_path else "exit 127")
        write_program(
            tmp_path / "bin/python3",
            f"""case "$*" in
            *installer.lock) echo "pip $*" >> log && cp fetched-uv .venv/bin/uv ;;
            *" install "*) echo "pip $*" >> log ;;
            *) exec {shlex.quote(sys.executable)} "$@" ;;
            esac""",
        )
        env = {"PATH": f"{tmp_path / 'bin'}:{os.environ['PATH']}", "PIP_CONFIG_FILE": os.devnull, **env}
        subprocess.run([ROOT / ".ci/install", "run.lock"], cwd=tmp_path, env=env, check=True)
        calls = [line.split() for line in log.read_text().splitlines()]
        assert all("--require-hashes" in call for call in calls if "-r" in call)
        return [f"{call[0]} {call[-1].removeprefix('deploy/locks/')}" for call in calls]

    return run


@pytest.mark.slow
@pytest.mark.parametrize(
    ("options", "expected"),
    [
        ({}, ["pip installer.lock", "fetched-uv run.lock", "fetched-uv ."]),
        ({"fetched_uv": "exit 2"}, ["pip installer.lock", "fetched-uv run.lock", "pip run.lock", "pip ."]),
        ({"uv_on_path": "exit", "PIP_INDEX_URL": MIRROR}, ["pip run.lock", "pip ."]),
        ({"PIP_NO_INDEX": "True"}, ["pip run.lock", "pip ."]),
        ({"uv_on_path": "exit", "PIP_NO_INDEX": "0", "PIP_EXTRA_INDEX_URL": MIRROR}, ["uv run.lock", "uv ."]),
        ({"uv_on_path": '[ "$SSL_CERT_FILE" = ca.pem ]', "PIP_CERT": "ca.pem"}, ["uv run.lock", "uv ."]),
    ],
    ids=["no-uv", "uv-fails", "mirror", "no-index", "extra-index", "certificates"],
)
def test_uv_installs_unless_it_fails_or_pip_has_another_index(install, options, expected):
    assert install(**options) == expected


@pytest.mark.slow
@pytest.mark.parametrize("setting", ["[global]\nquiet = 1\nindex_url", "[install]\nproxy"], ids=["mirror", "proxy"])
def test_the_settings_in_pips_files_count_too(install, tmp_path, setting):
    (tmp_path / "pip.conf").write_text(f"{setting} = {MIRROR}\n")

    assert install(PIP_CONFIG_FILE="pip.conf") == ["pip run.lock", "pip ."]
