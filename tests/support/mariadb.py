"""MariaDB for tests."""

import getpass
import subprocess
from pathlib import Path

from tests.support.ports import free_port
from tests.support.processes import Process
from tests.support.programs import find_program


class MariaDB:
    """A real MariaDB on a loopback port, with the database `shop`. The user `root` has no password."""

    def __init__(self, folder: Path) -> None:
        self.port = free_port()
        options = ["--no-defaults", f"--datadir={folder}/data", f"--user={getpass.getuser()}"]
        install = [find_program("mariadb-install-db"), *options, "--auth-root-authentication-method=normal"]
        subprocess.run([*install, "--skip-test-db"], capture_output=True, check=True)
        (folder / "data/shop").mkdir()
        address = ["--bind-address=127.0.0.1", f"--port={self.port}", "--socket=mariadb.sock"]
        self._process = Process([find_program("mariadbd"), *options, *address], output_file=folder / "mariadb.log")
        self._process.wait_for_output("ready for connections")

    def close(self) -> None:
        """Stops it."""
        self._process.end()
