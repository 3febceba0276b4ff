"""What tests share: waiting for a condition, child processes, free ports, missing components."""

from tests.support.components import unavailable
from tests.support.ports import free_port
from tests.support.processes import Process, reset_ignored_signals
from tests.support.servers import Databases, OwnServer, start_server
from tests.support.waiting import eventually, eventually_sync

__all__ = [
    "Databases",
    "OwnServer",
    "Process",
    "eventually",
    "eventually_sync",
    "free_port",
    "reset_ignored_signals",
    "start_server",
    "unavailable",
]
