"""Lines of containers.md that people paste, run against a docker that starts nothing."""

import os
import re
import shutil
import subprocess
from pathlib import Path

import pytest

from leaseforge_auth.settings import auth_secrets
from tests.deploy.composition import COMPOSE, read
from tests.deploy.dockerfile import ROOT

pytestmark = pytest.mark.system

PAGE = (ROOT / "docs" / "operations" / "containers.md").read_text("utf-8")
DOCKER = """#!/bin/sh
case "$1 $2" in
"compose build" | "compose up" | "compose --profile") ;;
*) echo "unexpected: $*" >&2; exit 1 ;;
esac
"""


def commands(text: str) -> str:
    """The one block of commands with this text in it, as printed."""
    [block] = [
        block for block in re.findall(r"^ *```sh\n(.*?)^ *```$", PAGE, re.MULTILINE | re.DOTALL) if text in block
    ]
    return str(block)


class Machine:
    """A folder with secrets, and a docker on PATH."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        docker = folder / "bin" / "docker"
        docker.parent.mkdir()
        docker.write_text(DOCKER)
        docker.chmod(0o755)

    def paste(self, block: str) -> None:
        environment = os.environ | {"PATH": f"{self.folder}/bin:{os.environ['PATH']}"}
        ended = subprocess.run(
            ["bash", "-euc", block],
            cwd=self.folder,
            env=environment,
            capture_output=True,
            text=True,
            timeout=90,
            check=False,
        )
        assert ended.returncode == 0, ended.stderr


@pytest.fixture
def machine(tmp_path: Path) -> Machine:
    made = Machine(tmp_path)
    subprocess.run(["sh", COMPOSE / "make-secrets", tmp_path / "secrets"], capture_output=True, timeout=60, check=True)
    return made


def test_a_secret_is_replaced_with_the_old_one_beside_it(machine: Machine) -> None:
    secrets = machine.folder / "secrets"
    before = auth_secrets((secrets / "auth_secret").read_text())

    machine.paste(commands("{ openssl rand"))

    after = auth_secrets((secrets / "auth_secret").read_text())
    assert (len(after), after[1:]) == (2, before)
    assert secrets.joinpath("auth_secret").stat().st_mode & 0o777 == 0o444


def test_another_redis_takes_the_place_of_ours(machine: Machine) -> None:
    secrets = machine.folder / "secrets"

    machine.paste(commands("rm -f secrets/redis_url"))

    for part in ("server", "worker"):
        url = secrets / f"redis_url_{part}"
        assert url.read_text() == f"rediss://leaseforge-{part}:PASSWORD@redis.example.com:6379/0"
        assert url.stat().st_mode & 0o777 == 0o444


def test_the_gateway_gets_a_certificate(machine: Machine) -> None:
    for name in ("fullchain.pem", "privkey.pem"):
        (machine.folder / name).write_text(name)
    shutil.copy(COMPOSE / "compose.yaml", machine.folder)

    machine.paste(commands("fullchain.pem"))

    variables = dict(line.split("=") for line in (machine.folder / ".env").read_text().splitlines())
    files = [machine.folder / name for name in ("compose.yaml", "compose.override.yaml")]
    gateway = read(variables, files=files)["services"]["gateway"]
    assert [port["host_ip"] for port in gateway["ports"]] == ["0.0.0.0"]
    [mount] = gateway["volumes"]
    for variable, name in (("CERT", "fullchain.pem"), ("KEY", "privkey.pem")):
        path = Path(gateway["environment"][f"LEASEFORGE_GATEWAY_TLS_{variable}"])
        assert path.parent == Path(mount["target"])
        assert (Path(mount["source"]) / path.name).read_text() == name
