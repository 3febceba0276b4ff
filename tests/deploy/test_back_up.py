"""The backup script of Compose, with a stand-in for Docker."""

import os
import shutil
import subprocess
import tarfile

import pytest

from tests.deploy.kubernetes_rendering import ROOT

DOCKER = """#!/bin/sh
echo "$*" >> calls
case "$*" in
  *" ps "*) echo "$CONTAINER" ;;
  *" run "*) eval "$RUN" ;;
esac
"""
ARCHIVE = "tar -C data -cz ."
RESTART = ["compose --file a.yaml up --detach --wait redis", "compose --file a.yaml start server worker"]


@pytest.fixture
def folder(tmp_path):
    shutil.copy(ROOT / "deploy/compose/back-up", tmp_path)
    (tmp_path / "docker").write_text(DOCKER)
    (tmp_path / "docker").chmod(0o755)
    (tmp_path / "data/appendonlydir").mkdir(parents=True)
    (tmp_path / "data/appendonlydir/appendonly.aof.manifest").write_text("file")
    (tmp_path / "redis-backup.tar.gz").write_text("previous")
    return tmp_path


def back_up(folder, run, container="3f2a"):
    environment = os.environ | {"PATH": f"{folder}:{os.environ['PATH']}", "RUN": run, "CONTAINER": container}
    command = [folder / "back-up", "--file", "a.yaml"]
    ended = subprocess.run(command, env=environment, capture_output=True, timeout=60, check=False)
    return ended.returncode, (folder / "calls").read_text().splitlines()


def test_only_the_owner_can_read_the_new_archive(folder):
    status, calls = back_up(folder, ARCHIVE)

    with tarfile.open(folder / "redis-backup.tar.gz") as archive:
        assert "./appendonlydir/appendonly.aof.manifest" in archive.getnames()
    assert (status, calls[-2:], (folder / "redis-backup.tar.gz").stat().st_mode & 0o777) == (0, RESTART, 0o600)


@pytest.mark.parametrize(
    "run",
    [f"{ARCHIVE}; exit 1", f"{ARCHIVE} | head -c 100", "mkdir empty; tar -C empty -cz .", "kill $PPID"],
    ids=["error", "cut off", "empty volume", "interrupted"],
)
def test_a_failed_backup_keeps_the_previous_one_and_starts_the_services(folder, run):
    status, calls = back_up(folder, run)

    assert (status != 0, calls[-2:]) == (True, RESTART)
    assert [file.read_text() for file in folder.glob("redis-backup.*")] == ["previous"]


def test_another_project_gets_no_empty_redis_that_the_next_backup_would_save(folder):
    assert back_up(folder, ARCHIVE, container="") == (1, ["compose --file a.yaml ps --all --quiet redis"])
