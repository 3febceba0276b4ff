"""The commands that install Leaseforge."""

WHEEL = "dist/leaseforge-{version}-py3-none-any.whl"
"""The wheel that `make build` creates. Messages must not name the package without this path: the name is not
registered in any package index, so that anyone could publish malicious code under it.
"""


def install_command(extra: str) -> str:
    """Returns the command that installs Leaseforge with an extra."""
    from importlib.metadata import version  # slow to import, and rarely needed

    return f"pip install '{WHEEL.format(version=version('leaseforge'))}[{extra}]'"
