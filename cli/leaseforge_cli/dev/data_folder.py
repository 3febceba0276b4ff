"""Files that `leaseforge dev` keeps between starts, readable only by their owner."""

import fcntl
import os
import secrets
import shutil
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

from leaseforge.common.typed_text import decode_text
from leaseforge_cli.exit_codes import CommandFailed, ExitCode

GITIGNORE = """\
# Written by `leaseforge dev`: its secrets and its Redis data.
/.gitignore
/auth-secret
/first-password
/redis/
/redis-copy/
/redis-layout-*/
"""
"""Not `*`, because `--data-dir` may name a folder that also has the user's files."""


class DataFolder:
    """The folder `.leaseforge`: Redis data, the signing secret, and the first password until it was printed."""

    def __init__(self, path: Path) -> None:
        self.path = path.resolve()
        try:
            self.path.mkdir(parents=True, exist_ok=True, mode=0o700)
        except OSError as error:
            raise CommandFailed(f"cannot create the data folder: {error}", ExitCode.SETTINGS) from error
        with suppress(OSError), (self.path / ".gitignore").open("x", encoding="utf-8") as file:  # keeps an existing one
            file.write(GITIGNORE)

    @property
    def redis(self) -> Path:
        """Folder of the embedded server's data."""
        return self.path / "redis"

    def back_up_redis(self, layout: int) -> Path:
        """Copies the data of the stopped server aside. Keeps an earlier copy: it is from before any migration."""
        backup = self.path / f"redis-layout-{layout}"
        if not backup.exists():
            unfinished = self.path / "redis-copy"
            try:
                shutil.rmtree(unfinished, ignore_errors=True)
                shutil.copytree(self.redis, unfinished, ignore=shutil.ignore_patterns("*.sock"))
                unfinished.rename(backup)
            except OSError as error:
                raise CommandFailed(f"cannot copy the data before its migration: {error}") from error
        return backup

    def signing_secret(self) -> str:
        """The secret that signs tokens. Created at the first start and kept, so that sessions survive a restart."""
        return self._read_or_create("auth-secret", 48)

    def first_password(self) -> str:
        """The administrator's generated password. The file exists only until `forget_first_password`."""
        return self._read_or_create("first-password", 12)

    @property
    def has_first_password(self) -> bool:
        """True if an earlier start generated a password and ended before it could print it."""
        return (self.path / "first-password").exists()

    def forget_first_password(self) -> None:
        """Deletes the password file. After that only the hash in Redis exists."""
        (self.path / "first-password").unlink(missing_ok=True)

    def _read_or_create(self, name: str, random_bytes: int) -> str:
        """Returns the text of a private file. Creates it with a random text if it does not exist."""
        file = self.path / name
        try:
            descriptor = os.open(file, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600)
        except FileExistsError:
            text = decode_text(file.read_bytes()).strip()
            if text:
                return text
            file.unlink()  # an earlier start was killed between creating and writing it
            return self._read_or_create(name, random_bytes)
        text = secrets.token_urlsafe(random_bytes)
        with os.fdopen(descriptor, "w", encoding="utf-8") as opened:
            opened.write(text + "\n")
        return text


@contextmanager
def mark_in_use(path: Path) -> Iterator[None]:
    """Holds a shared lock on the data folder. The operating system also releases it after a kill."""
    with ExitStack() as cleanup:
        with suppress(OSError):  # some file systems have no locks
            _lock(path, fcntl.LOCK_SH, cleanup)
        yield


def is_in_use(path: Path) -> bool:
    """Returns whether another `leaseforge dev` runs with this data folder."""
    try:
        with ExitStack() as cleanup:
            _lock(path, fcntl.LOCK_EX | fcntl.LOCK_NB, cleanup)
    except OSError as error:
        return isinstance(error, BlockingIOError)
    return False


def _lock(path: Path, mode: int, cleanup: ExitStack) -> None:
    descriptor = os.open(path, os.O_RDONLY)
    cleanup.callback(os.close, descriptor)
    fcntl.flock(descriptor, mode)
