"""Saves CPU time in the process that runs the tests, and in the programs that the fork server starts.

Servers that start as a new interpreter, as in the browser stories, have none of these shortcuts.
"""

from leaseforge_auth.accounts import passwords

REAL_HASH_COST = {"TIME_COST": passwords.TIME_COST, "MEMORY_COST_KIB": passwords.MEMORY_COST_KIB}


def take_shortcuts() -> None:
    """Hashes passwords at the lowest cost. The fixture `real_hash_cost` undoes that."""
    passwords.TIME_COST, passwords.MEMORY_COST_KIB = 1, 8
