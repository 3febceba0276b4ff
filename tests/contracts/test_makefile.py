"""The Makefile uses the cores that it finds, and names tests that exist, also in targets that CI does not run."""

import os
import re
import subprocess

import pytest
import yaml

from tests.deploy.builder import builder
from tests.groups import QUICK_TESTS
from tests.support.docs import ROOT


def test_every_target_names_tests_that_exist():
    targets = re.findall(r"^([a-z0-9-]+):.*## ", (ROOT / "Makefile").read_text(), re.MULTILINE)
    commands = subprocess.run(["make", "--dry-run", *targets], cwd=ROOT, capture_output=True, text=True, check=True)

    paths = set(re.findall(r"\btests/[\w/*.]+", commands.stdout))

    assert "tests/engine/client" in paths
    assert [path for path in paths if not any(ROOT.glob(path))] == []


def dry_run(*arguments):
    env = {"PATH": os.environ["PATH"]}  # an outer make passes its own variables on
    command = ["make", "--dry-run", "--always-make", *arguments]
    return subprocess.run(command, cwd=ROOT, env=env, capture_output=True, text=True, check=True).stdout


@pytest.mark.parametrize(("cores", "processes"), [(1, ["3", "1"]), (2, ["4", "2"]), (8, ["10", "8"])])
def test_the_long_tests_use_all_cores(cores, processes):
    assert re.findall(r" -n (\d+)", dry_run("test-long", f"CORES={cores}")) == processes


def test_the_quick_tests_use_only_their_own_lock():
    assert re.findall(r"\w+\.lock", dry_run("test")) == ["test.lock"]


def test_each_area_of_the_api_and_the_console_has_a_quick_test():
    areas = {file.parent for part in ("api", "console") for file in ROOT.glob(f"tests/{part}/*/test_*.py")}
    quick = [(ROOT / file, name) for file, _, name in (test.partition("::") for test in QUICK_TESTS)]

    assert len(areas) > 40
    assert areas - {file.parent for file, _ in quick} == set()
    assert [name for file, name in quick if f"def {name}" not in file.read_text()] == []


@pytest.mark.linux
def test_only_the_cores_that_a_process_may_use_are_counted():
    core = min(os.sched_getaffinity(0))
    command = ["env", "OMP_NUM_THREADS=4", "taskset", "--cpu-list", str(core), ROOT / ".ci/cores"]

    assert subprocess.check_output(command, text=True) == "1\n"


def test_the_hosted_workflow_has_a_job_for_each_group_of_ci_and_each_part_of_the_matrix():
    groups = re.findall(r"^make (\S+)$", (ROOT / ".ci/run").read_text(), re.MULTILINE)
    [parts] = re.findall(r"^matrix: (.*?) ##", (ROOT / "Makefile").read_text().replace("\\\n", ""), re.MULTILINE)
    lists = re.findall(r"\btarget: \[?([\w, -]+)", (ROOT / ".github/workflows/ci.yml").read_text())

    assert "test-oldest" in set(parts.split()) - set(groups)
    assert {*groups, *parts.split()} <= set(", ".join(lists).split(", "))


@pytest.mark.parametrize("job", ["check-and-test", "matrix"])
def test_hosted_tests_get_the_commits_of_earlier_releases(job):
    checkout, *_ = yaml.safe_load((ROOT / ".github/workflows/ci.yml").read_text())["jobs"][job]["steps"]

    assert checkout["with"]["fetch-depth"] == 0


def test_missing_tools_for_images_fail_in_ci_also_without_root(monkeypatch):
    monkeypatch.setenv("CI", "true")
    monkeypatch.setenv("PATH", "")
    monkeypatch.setattr(os, "geteuid", lambda: 1001)

    with pytest.raises((pytest.fail.Exception, pytest.skip.Exception), match="needed in CI: buildah"):
        builder()
