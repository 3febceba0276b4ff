"""The real Compose builds and runs the real images with the shipped file, on a rootless Podman."""

import json
import os
import signal
import subprocess
from collections.abc import Iterator
from functools import partial
from importlib.metadata import version

import pytest

from tests.deploy.images import BASE, Images
from tests.deploy.podman import Podman
from tests.support import eventually_sync

pytestmark = [pytest.mark.soak, pytest.mark.linux, pytest.mark.timeout(2400)]

VARIABLES = {"PYTHON_IMAGE": BASE, "REDIS_IMAGE": "localhost/redis:debian"}
MY_TASKS = """
import subprocess
from leaseforge import task

@task
def greet(name: str) -> str:
    subprocess.run("true &", shell=True)
    return f"hello {name}"
"""
# Runs in the server's container, because no port is published. It sends a POST if it gets a body.
REQUEST = """
import json, sys, urllib.request

def send(path, body, **headers):
    headers["Content-Type"] = "application/json"
    request = urllib.request.Request("http://127.0.0.1:8080/api/" + path, body.encode() or None, headers)
    return json.load(urllib.request.urlopen(request))

login, path, body = sys.argv[1:]
print(json.dumps(send(path, body, Authorization="Bearer " + send("auth/login", login)["access_token"])))
"""


@pytest.fixture(scope="module")
def podman(images: Images, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Podman]:
    # The folders of the official image.
    layout = '--customize-hook=chroot "$1" sh -c "chmod 755 /etc/redis && install -d -o 999 -g 1000 /data"'
    images.make_base(VARIABLES["REDIS_IMAGE"], "--include=redis-server", layout)
    podman = Podman(images)
    with podman.serving(tmp_path_factory.mktemp("podman") / "service.log"):
        yield podman


def test_compose_runs_a_users_image_and_keeps_job_and_account(images: Images, podman: Podman) -> None:
    variables = VARIABLES | {"COMPOSE_PROFILES": "grpc"}
    compose = partial(podman.compose, variables=variables)
    subprocess.run([podman.folder / "make-secrets"], capture_output=True, check=True)
    os.chown(podman.folder / "secrets", images.builder.uid, images.builder.gid)
    admin = {"username": "admin", "password": (podman.folder / "secrets/admin_password").read_text()}
    ada = {"username": "ada", "password": "correct horse battery"}

    def request(login, path, body=None):
        arguments = (json.dumps(login), path, json.dumps(body) if body else "")
        return json.loads(podman.run("exec", "leaseforge-server-1", "python3", "-c", REQUEST, *arguments))

    def up(*options):
        compose("up", "--detach", *options)
        eventually_sync(lambda: len(podman.run("ps", "--quiet", "--filter=health=healthy").split()) == 4, within_s=300)

    up("--build")
    project = images.new_folder("my-worker")
    (project / "mytasks.py").write_text(MY_TASKS)
    (project / "requirements.txt").write_text("")
    recipe = images.context / "deploy/docker/tasks.Dockerfile"
    variables |= {"LEASEFORGE_WORKER_IMAGE": images.build("mine", context=project, file=recipe)}
    variables |= {"LEASEFORGE_TASKS": "mytasks"}
    up("--build")
    request(admin, "users", ada | {"roles": ["operator"]})
    done = request(ada, "jobs", {"type": "greet", "payload": {"name": "Ada"}})["id"]
    later = request(ada, "jobs", {"type": "greet", "payload": {"name": "Bob"}, "delay_seconds": 86_400})["id"]
    eventually_sync(lambda: request(ada, f"jobs/{done}").get("result") == "hello Ada", within_s=120)
    assert "Z" not in podman.run("top", "leaseforge-worker-1", "state").split()

    compose("down")
    assert podman.run("ps", "--all", "--format={{.Names}}") == "network"
    up()

    assert request(ada, f"jobs/{done}")["result"] == "hello Ada"
    assert request(ada, f"jobs/{later}")["status"] == "scheduled"
    compose("down", "--volumes")


def test_worker_without_an_init_stops_while_it_imports_its_tasks(images: Images, podman: Podman) -> None:
    podman.compose("build", "worker-image", variables=VARIABLES)
    project = images.new_folder("slow")
    (project / "slow.py").write_text("import time\nprint('importing')\ntime.sleep(3600)\n")

    options = ("--detach", "--name=slow", "--network=none", f"--volume={project}:/tasks")
    podman.run("run", *options, f"leaseforge-worker:{version('leaseforge')}", "worker", "slow")
    eventually_sync(lambda: "importing" in podman.run("logs", "slow"), within_s=120)
    podman.run("stop", "--time=60", "slow")

    assert int(podman.run("inspect", "--format={{.State.ExitCode}}", "slow")) == 128 + signal.SIGTERM
