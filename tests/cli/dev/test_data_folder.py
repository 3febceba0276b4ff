"""Git ignores the files of the data folder, and no others."""

import subprocess

from leaseforge_cli.dev.data_folder import DataFolder


def test_git_sees_only_the_users_files(tmp_path):
    folder = DataFolder(tmp_path)
    folder.signing_secret()
    folder.first_password()
    for name in ("redis/dump.rdb", "app.py", "src/redis/cache.py"):
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).touch()
    folder.back_up_redis(1)

    status = subprocess.check_output(
        "git init -q . && git status --porcelain -uall", shell=True, cwd=tmp_path, text=True
    )

    assert status.splitlines() == ["?? app.py", "?? src/redis/cache.py"]


def test_existing_gitignore_stays_as_it_is(tmp_path):
    (tmp_path / ".gitignore").write_text("mine\n")

    DataFolder(tmp_path)

    assert (tmp_path / ".gitignore").read_text() == "mine\n"
