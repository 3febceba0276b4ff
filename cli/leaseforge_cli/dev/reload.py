"""Watches Python files for `leaseforge dev --reload`. A separate module, because watchfiles is optional."""

from collections.abc import AsyncIterator
from pathlib import Path

from watchfiles import PythonFilter, awatch

from leaseforge_cli.exit_codes import CommandFailed


async def watch_python_files(folder: Path) -> AsyncIterator[str]:
    """Yields a description of each batch of changed files below the folder, such as `shop.py and 2 more`."""
    try:
        async for changes in awatch(folder, watch_filter=PythonFilter(), ignore_permission_denied=True):
            first, *others = sorted({path.removeprefix(f"{folder}/") for _, path in changes})
            yield f"{first} and {len(others)} more" if others else first
    except OSError as error:
        raise CommandFailed(f"cannot watch {folder}: {error}; set WATCHFILES_FORCE_POLLING=1") from error
