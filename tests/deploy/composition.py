"""compose.yaml as Docker Compose itself reads it, which needs no Docker."""

import json
import os
import shutil
import subprocess
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

from tests.support.programs import find_program, require_system_mark

COMPOSE = Path(__file__).parents[2] / "deploy" / "compose"


def compose_command() -> Sequence[str]:
    """Returns the command that runs Docker Compose: Docker's plugin, or the program alone."""
    require_system_mark("Docker Compose")
    plugin = ["docker", "compose"]
    if (
        shutil.which("docker")
        and subprocess.run([*plugin, "version"], capture_output=True, check=False).returncode == 0
    ):
        return plugin
    return [find_program("docker-compose")]


def read(
    environ: Mapping[str, str] | None = None, *, files: Sequence[Path] = (COMPOSE / "compose.yaml",)
) -> dict[str, Any]:
    """Everything of the files, all profiles, with variables filled in. A wrong file fails with Compose's own words."""
    # Not the caller's variables, but the home and path it needs to run.
    own = {name: os.environ[name] for name in ("HOME", "PATH") if name in os.environ}
    chosen = [option for file in files for option in ("--file", str(file))]
    argv = [*compose_command(), *chosen, "--env-file", os.devnull, "--profile", "*", "config", "--format", "json"]
    ended = subprocess.run(argv, env=own | dict(environ or {}), capture_output=True, text=True, timeout=60, check=False)
    assert ended.returncode == 0, ended.stderr
    assert "is not set" not in ended.stderr, ended.stderr
    found: dict[str, Any] = json.loads(ended.stdout)
    return found


def seconds(text: str) -> float:
    """A duration as Compose prints it (1m0s)."""
    total, number = 0.0, ""
    for character in text:
        if character in "hms":
            total += float(number) * {"h": 3600, "m": 60, "s": 1}[character]
            number = ""
        else:
            number += character
    return total
