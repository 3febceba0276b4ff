"""Adapts a copy of an earlier release's tests to today's internal names, for `make test-previous`.

`python -m tests.releases.imports build/previous` imports each moved name from its new module. A removed name becomes
a `mock.sentinel`, so only the tests that use it fail. A name that the earlier manual shows stays as it is.
"""

import re
import sys
from collections import defaultdict
from functools import cache, partial
from itertools import takewhile
from pathlib import Path

ROOT = Path(__file__).parents[2]
SENTINEL = "__import__('unittest.mock').mock.sentinel"
RENAMED = {"Options": "AttemptLimits", "job_actions": "jobs", "queue_actions": "queues", "step_values": "waits"}
"""Internal names of the latest release that many of its tests use."""
# Not a syntax tree, because tests also keep programs in strings.
_IMPORT = re.compile(r"^( *)from (leaseforge[\w.]*) import (\([\w\s,]+\)|\w[\w ,]*\w)", re.MULTILINE)
_DEFINITION = re.compile(r"^(?:async def |def |class |(?=\w+(?::| =)))(\w+)", re.MULTILINE)


@cache
def index_definitions() -> dict[str, set[str]]:
    modules = defaultdict(set)
    for path in ROOT.glob("*/leaseforge*/**/*.py"):
        module = ".".join(path.relative_to(ROOT).with_suffix("").parts[1:])
        modules[path.stem].add(module.rpartition(".")[0])
        for name in _DEFINITION.findall(path.read_text("utf-8")):
            modules[name].add(module)
    return modules


def is_removed(module: str, name: str, manual: set[str]) -> bool:
    """Returns whether an internal name is no longer in its module."""
    try:
        exec(f"from {module} import {name}", {})
    except Exception as error:  # any other error comes from a module that needs a setup, such as Django's
        return isinstance(error, ImportError) and not ({module, name} <= manual or f"{module}.{name}" in manual)
    return False


def import_name(module: str, name: str, alias: str, manual: set[str]) -> str:
    modules = [module]
    if is_removed(module, name, manual):
        name = RENAMED.get(name, name)
        modules = find_nearest(module, index_definitions()[name])
    return f"from {modules[0]} import {name} as {alias}" if len(modules) == 1 else f"{alias} = {SENTINEL}.{name}"


def find_nearest(module: str, candidates: set[str]) -> list[str]:
    """Returns the candidates that share the most packages with `module`. The same last name breaks a tie."""

    def rank(other: str) -> tuple[int, bool]:
        old, new = module.split("."), other.split(".")
        shared = list(takewhile(lambda pair: pair[0] == pair[1], zip(old, new, strict=False)))
        return len(shared), old[-1] == new[-1]

    best = max(map(rank, candidates), default=None)
    return [other for other in candidates if rank(other) == best]


def rewrite_import(statement: re.Match[str], manual: set[str]) -> str:
    indent, module, listed = statement.groups()
    names = re.findall(r"(\w+)(?: as (\w+))?", listed)
    if not any(is_removed(module, name, manual) for name, _ in names):
        return statement[0]
    imports = "; ".join(import_name(module, name, alias or name, manual) for name, alias in names)
    return indent + imports + "\n" * statement[0].count("\n")  # keeps the line numbers


def rewrite_tests(copy: Path) -> None:
    pages = [copy / "README.md", *copy.glob("docs/**/*.md"), *copy.glob("examples/**/*.py")]
    manual = {word for page in pages for word in re.findall(r"\w+(?:\.\w+)*", page.read_text("utf-8"))}
    for path in set(copy.glob("tests/**/*.py")) - set(copy.glob("tests/releases/*/examples/**/*.py")):
        source = path.read_text("utf-8")
        # Default arguments and tables of cases read constants such as `limits.CHUNK` during the import.
        for package, module in re.findall(r"^from (leaseforge[\w.]*) import ([a-z_]+)$", source, re.MULTILINE):
            for name in set(re.findall(rf"(?<![\w.]){module}\.([A-Z_]+)\b", source)):
                if is_removed(f"{package}.{module}", name, manual):
                    source = re.sub(rf"(?<![\w.]){module}\.{name}\b", f"{SENTINEL}.{name}", source)
        path.write_text(_IMPORT.sub(partial(rewrite_import, manual=manual), source), "utf-8")


if __name__ == "__main__":
    rewrite_tests(Path(sys.argv[1]))
