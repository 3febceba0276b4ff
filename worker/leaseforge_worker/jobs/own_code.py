"""Tells the application's code from that of libraries, for the origin of errors and for safe points."""

import csv
import sys
from contextlib import suppress
from functools import cache, lru_cache
from pathlib import Path

_SITE_FOLDERS = ("site-packages", "dist-packages")


@lru_cache(1024)
def is_application_code(module: str, filename: str, task_module: str | None) -> bool:
    """The task's package and the files that were installed with it count even in site-packages."""
    package = module.partition(".")[0]
    if not module or package in ("leaseforge", "leaseforge_worker"):
        return False
    is_installed = any(folder in filename for folder in _SITE_FOLDERS)
    if not (is_installed or package in sys.stdlib_module_names or filename.startswith("<")):
        return True
    if task_module is None:
        return False
    return package == task_module.partition(".")[0] or filename in find_distribution_files(task_module)


@cache
def find_distribution_files(module: str) -> frozenset[str]:
    """Returns the Python files of the distribution that has installed a module. The first call reads from disk.

    Files, not packages, because a distribution may share a namespace package with libraries.
    """
    file = Path(getattr(sys.modules.get(module), "__file__", None) or "")
    site = next((folder for folder in file.parents if folder.name in _SITE_FOLDERS), None)
    if site is None:
        return frozenset()
    name = file.relative_to(site).as_posix()
    for record in site.glob("*.dist-info/RECORD"):
        with suppress(OSError, ValueError, csv.Error):
            if name in (text := record.read_text("utf-8")):
                paths = [row[0] for row in csv.reader(text.splitlines()) if row]
                if name in paths:
                    return _python_files(site, tuple(paths))
    return frozenset()


@cache
def _python_files(site: Path, paths: tuple[str, ...]) -> frozenset[str]:
    """Cached, so that the task modules of one distribution share one set."""
    return frozenset(str(site / path) for path in paths if path.endswith(".py"))
