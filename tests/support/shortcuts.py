"""Saves CPU time in the process that runs the tests, and in the programs that the fork server starts.

Servers that start as a new interpreter, as in the browser stories, have none of these shortcuts.
"""

from functools import partial

import jinja2
import structlog
from jinja2.bccache import Bucket

from leaseforge_auth.accounts import passwords
from leaseforge_console import templating

REAL_HASH_COST = {"TIME_COST": passwords.TIME_COST, "MEMORY_COST_KIB": passwords.MEMORY_COST_KIB}


class _TemplateCache(jinja2.BytecodeCache):
    """Compiled templates for all applications of one process."""

    def __init__(self) -> None:
        self._compiled: dict[str, bytes] = {}

    def load_bytecode(self, bucket: Bucket) -> None:
        bucket.bytecode_from_string(self._compiled.get(bucket.key, b""))

    def dump_bytecode(self, bucket: Bucket) -> None:
        self._compiled[bucket.key] = bucket.bytecode_to_string()


def take_shortcuts() -> None:
    """Makes password hashes, templates and logged exceptions cheap. The fixture `real_hash_cost` undoes the first."""
    passwords.TIME_COST, passwords.MEMORY_COST_KIB = 1, 8
    templating.Environment = partial(jinja2.Environment, bytecode_cache=_TemplateCache())
    # By default structlog draws each traceback with rich, which blocks the event loop for up to seconds.
    structlog.dev.ConsoleRenderer.get_active().exception_formatter = structlog.dev.plain_traceback
