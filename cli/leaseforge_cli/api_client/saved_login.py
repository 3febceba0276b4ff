"""Saves the login between commands, in a file that only the user can read."""

import contextlib
import os
import stat
import tempfile
from dataclasses import dataclass, field
from pathlib import Path

import click
import msgspec

from leaseforge.common.typed_text import decode_text, trim
from leaseforge_cli.api_client.settings import ClientSettings
from leaseforge_cli.exit_codes import CommandFailed, ExitCode

LOCAL_URL = "http://127.0.0.1:8080"
_MAX_BYTES = 65_536


class Login(msgspec.Struct, frozen=True):
    """A token and its server."""

    url: str
    token: str
    username: str


@dataclass(frozen=True, slots=True)
class ApiCredentials:
    """The URL of the server and the token to send."""

    url: str
    token: str = field(repr=False)


def login_file() -> Path:
    """Returns the path: `leaseforge/login.json` in the user's configuration folder (XDG_CONFIG_HOME)."""
    return Path(click.get_app_dir("leaseforge")) / "login.json"


def read_login() -> Login | None:
    """Returns the saved sign-in, or None. Raises CommandFailed if other users can read the file, or it is damaged."""
    path = login_file()
    try:
        with path.open("rb") as file:
            if stat.S_IMODE(os.fstat(file.fileno()).st_mode) & 0o077:
                raise CommandFailed(
                    f"other users can read {path}: revoke its token and sign in again with: leaseforge login",
                    ExitCode.NOT_LOGGED_IN,
                )
            return msgspec.json.decode(trim(decode_text(file.read(_MAX_BYTES))), type=Login)
    except FileNotFoundError:
        return None
    except (OSError, ValueError, msgspec.MsgspecError) as error:
        raise CommandFailed(
            f"cannot read {path} ({error}); sign in again with: leaseforge login", ExitCode.NOT_LOGGED_IN
        ) from error


def save_login(login: Login) -> Path:
    """Replaces the file atomically, with mode 0600. Returns its path."""
    path = login_file()
    path.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
    # mkstemp creates the file with mode 0600.
    descriptor, name = tempfile.mkstemp(dir=path.parent, prefix=".login-")
    try:
        with os.fdopen(descriptor, "wb") as file:
            file.write(msgspec.json.encode(login))
        Path(name).replace(path)
    except BaseException:
        Path(name).unlink(missing_ok=True)
        raise
    return path


def delete_login() -> None:
    """Deletes the saved sign-in."""
    with contextlib.suppress(FileNotFoundError):
        login_file().unlink()


def load_credentials(settings: ClientSettings) -> ApiCredentials:
    """Returns the URL and token from the environment, or else from the saved sign-in.

    A saved token is sent only to its own server. Raises CommandFailed if there is no token.
    """
    if settings.token is not None and settings.api_url is not None:
        return ApiCredentials(settings.api_url, settings.token)
    saved = read_login()
    if settings.token is not None:
        return ApiCredentials(saved.url if saved else LOCAL_URL, settings.token)
    if saved is None:
        raise CommandFailed("not signed in: run leaseforge login, or set LEASEFORGE_TOKEN", ExitCode.NOT_LOGGED_IN)
    if settings.api_url not in (None, saved.url):
        raise CommandFailed(
            f"the saved sign-in is for {saved.url}, not for {settings.api_url}: sign in there, or set LEASEFORGE_TOKEN",
            ExitCode.NOT_LOGGED_IN,
        )
    return ApiCredentials(saved.url, saved.token)
