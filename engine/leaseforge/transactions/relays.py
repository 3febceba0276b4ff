"""The databases whose rows a worker in this process sends."""

from collections.abc import Callable
from functools import partial

from leaseforge.django.connections import has_database
from leaseforge.transactions.sender import Target
lazy from leaseforge.django import table as django_table  # needs Django

type Relay = Callable[[Target], int | None]
"""Blocks while it runs `Sender.relay` on a separate connection."""

_added: list[tuple[str, Relay]] = []


def add_relay(database: str, relay: Relay) -> None:
    """`database` is a name for the log, without secrets."""
    _added.append((database, relay))


def list_relays() -> list[tuple[str, Relay]]:
    """Returns each relay with the name of its database."""
    aliases = django_table.list_aliases() if has_database() else ()
    return [*((alias, partial(django_table.relay, alias)) for alias in aliases), *_added]
