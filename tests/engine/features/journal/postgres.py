"""Postgres and PgBouncer for tests."""

import os
import pwd
import shutil
import subprocess
from pathlib import Path
from tempfile import mkdtemp
from typing import Any

from tests.deploy.proxies import certificate
from tests.support import Process, free_port
from tests.support.programs import find_program

PASSWORD = "secret"
# Both programs refuse to run as root.
_ACCOUNT = pwd.getpwnam("nobody") if os.geteuid() == 0 else None

_POSTGRES_SETTINGS = """
listen_addresses = '127.0.0.1'
port = {port}
unix_socket_directories = '{folder}'
ssl = on
ssl_cert_file = '{folder}/tls.pem'
ssl_key_file = '{folder}/tls.key'
fsync = {fsync}
"""
_PGBOUNCER_SETTINGS = """
[databases]
* = host=127.0.0.1 port={postgres_port}
[pgbouncer]
listen_addr = 127.0.0.1
listen_port = {port}
unix_socket_dir =
pool_mode = transaction
auth_type = scram-sha-256
auth_file = {folder}/users.txt
client_tls_sslmode = require
client_tls_cert_file = {folder}/tls.pem
client_tls_key_file = {folder}/tls.key
server_tls_sslmode = require
"""


class PostgresServer:
    """A real Postgres on a unix socket and on a loopback port. It can be stopped and started again.

    Tests need no `fsync`, because they crash the server, never the machine.
    """

    def __init__(self, *, fsync: bool = False) -> None:
        self._initdb, self._pg_ctl = find_program("initdb"), find_program("pg_ctl")
        self.folder = _make_folder({"password": PASSWORD})
        self.ca_file = self.folder / "tls.pem"
        self.port = free_port()
        logins = ["--username=postgres", "--pwfile=password", "--auth-local=trust", "--auth-host=scram-sha-256"]
        self._run(self._initdb, *logins, "--encoding=UTF8", "--no-locale", "--no-sync")
        with (self.folder / "data/postgresql.conf").open("a") as file:
            file.write(_POSTGRES_SETTINGS.format(port=self.port, folder=self.folder, fsync="on" if fsync else "off"))
        self.start()

    def dsn(self, database: str = "postgres") -> str:
        """Returns the URL of a database on the unix socket, where no role needs a password."""
        return f"postgresql://postgres@/{database}?host={self.folder}&port={self.port}"

    def tls_dsn(self, database: str = "postgres") -> str:
        """Returns the URL of a database with a password and a verified certificate."""
        return _tls_dsn(self.port, database, self.ca_file)

    def stop(self) -> None:
        """Ends the server at once, as a crash would."""
        if self._is_running():
            self._run(self._pg_ctl, "stop", "--mode=immediate")

    def start(self) -> None:
        """Starts the server again, with its data."""
        if not self._is_running():
            self._run(self._pg_ctl, "start", "--log=postgres.log")

    def close(self) -> None:
        """Stops the server and deletes its data."""
        self.stop()
        shutil.rmtree(self.folder)

    def _is_running(self) -> bool:
        return (self.folder / "data/postmaster.pid").exists()

    def _run(self, *argv: str) -> None:
        account: dict[str, Any] = {"user": _ACCOUNT.pw_uid, "group": _ACCOUNT.pw_gid} if _ACCOUNT else {}
        env = {"PATH": os.environ["PATH"], "LC_ALL": "C", "PGDATA": str(self.folder / "data")}
        ended = subprocess.run(argv, cwd=self.folder, env=env, capture_output=True, text=True, check=False, **account)
        log = self.folder / "postgres.log"
        assert ended.returncode == 0, ended.stderr + (log.read_text() if log.exists() else "")


class PgBouncer:
    """A real PgBouncer in transaction mode, with TLS on both sides. It serves every database of the server."""

    def __init__(self, postgres: PostgresServer) -> None:
        program = find_program("pgbouncer")
        self.port = free_port()
        self._folder = _make_folder({"users.txt": f'"postgres" "{PASSWORD}"\n'})
        settings = self._folder / "pgbouncer.ini"
        settings.write_text(
            _PGBOUNCER_SETTINGS.format(postgres_port=postgres.port, port=self.port, folder=self._folder)
        )
        account = ["--user", _ACCOUNT.pw_name] if _ACCOUNT else []
        self.process = Process([program, *account, settings], output_file=self._folder / "pgbouncer.log")
        self.process.wait_for_output("process up")

    def dsn(self, database: str = "postgres") -> str:
        """Returns the URL of a database behind PgBouncer."""
        return _tls_dsn(self.port, database, self._folder / "tls.pem")

    def close(self) -> None:
        """Stops it."""
        self.process.end()
        shutil.rmtree(self._folder)


def _tls_dsn(port: int, database: str, ca_file: Path) -> str:
    return f"postgresql://postgres:{PASSWORD}@127.0.0.1:{port}/{database}?sslmode=verify-full&sslrootcert={ca_file}"


def _make_folder(files: dict[str, str]) -> Path:
    """Creates a server's folder with a certificate and these files. pytest's folders are closed to other users."""
    folder = Path(mkdtemp(prefix="leaseforge-postgres-"))
    _, key_file = certificate(folder)
    key_file.chmod(0o600)
    for name, text in files.items():
        (folder / name).write_text(text)
    if _ACCOUNT:
        for path in (folder, *folder.iterdir()):
            os.chown(path, _ACCOUNT.pw_uid, _ACCOUNT.pw_gid)
    return folder
