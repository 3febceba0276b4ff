"""The hosted workflow installs what each job needs, and Dependabot watches the images that we ship."""

import re
import subprocess

import pytest
import yaml

from tests.contracts.test_packages import texts
from tests.support.docs import ROOT

pytestmark = pytest.mark.slow

WATCHED = dict(re.findall(r"^FROM ([\w/]+):(\S+)", (ROOT / ".github/base-images/Dockerfile").read_text(), re.MULTILINE))


def needs_system_programs(target):
    commands = subprocess.check_output(["make", "--dry-run", target], cwd=ROOT, text=True)
    return re.search(r"\.ci/ensure .*\bpostgres\b", commands) is not None


def test_only_the_jobs_that_need_system_programs_install_them():
    job = yaml.safe_load((ROOT / ".github/workflows/ci.yml").read_text())["jobs"]["check-and-test"]
    targets = job["strategy"]["matrix"]["target"]

    [install] = [step for step in job["steps"] if ".ci/ensure" in step.get("run", "")]

    assert set(re.findall(r"matrix.target == '(\S+)'", install["if"])) == set(filter(needs_system_programs, targets))


@pytest.mark.parametrize("image", WATCHED)
def test_every_file_has_the_tag_that_dependabot_watches(image):
    pattern = re.compile(rf"(?:image: |IMAGE[=:]-?|FROM |name: |`){image}(?::|\s+newTag: )(v?\d[\w.-]*)")

    found = [(path, tag) for path, text in texts().items() for tag in pattern.findall(text)]

    assert found
    assert [(path, tag) for path, tag in found if tag != WATCHED[image]] == []


def test_dependabot_watches_every_image_that_we_ship():
    pattern = re.compile(r"^\s*image: (?:\$\{\w+:-)?([\w/]+):", re.MULTILINE)

    shipped = {image for path, text in texts().items() if path.startswith("deploy/") for image in pattern.findall(text)}

    assert shipped == set(WATCHED) - {"python"}
