"""The command that adds an extra to this installation of Leaseforge.

Messages must not name the package without a path or a URL. The name is not registered in any package index, so anyone
could publish malicious code under it.
"""

import json
import os
import shlex
import sys
from importlib.util import find_spec
from urllib.parse import unquote, urlsplit
lazy from importlib.metadata import distribution  # slow to import, and rarely needed

PACKAGE = "leaseforge"
UNKNOWN_SOURCE = "/path/to/clone"
"""The placeholder of docs/install.md."""


def install_command(extra: str) -> str:
    """Returns the command that installs an extra from the folder, wheel or URL that Leaseforge came from."""
    installed = distribution(PACKAGE)
    installer = (installed.read_text("INSTALLER") or "").strip()
    return shlex.join([*_command(installer), *_arguments(installed.read_text("direct_url.json"), extra)])


def _command(installer: str) -> list[str]:
    """Names this interpreter, because its environment may not be activated."""
    if find_spec("pip"):
        return [sys.executable, "-m", "pip", "install"]
    if installer == "uv":
        return ["uv", "pip", "install", "--python", sys.executable]
    return ["pip", "--python", sys.executable, "install"]


def _arguments(direct_url: str | None, extra: str) -> list[str]:
    """`direct_url` is the installer's record of the source (PEP 610)."""
    source = json.loads(direct_url or "{}")
    url = urlsplit(source.get("url", ""))
    if vcs := source.get("vcs_info"):
        return [f"{PACKAGE}[{extra}] @ {vcs['vcs']}+{source['url']}@{vcs['commit_id']}"]
    if url.scheme in ("http", "https"):
        return [f"{PACKAGE}[{extra}] @ {source['url']}"]
    if not os.path.exists(path := unquote(url.path)):  # noqa: PTH110 -- `Path.exists` raises for another user's folder
        return [f"{UNKNOWN_SOURCE}[{extra}]"]
    options = ["-e"] if source.get("dir_info", {}).get("editable") else []
    return [*options, f"{path}[{extra}]"]
