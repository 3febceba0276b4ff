"""`python -m tests.releases.killed_migration URL N` migrates, and gets SIGKILL after step N, or before step 1 for 0."""

import os
import signal
import sys

from leaseforge.features.migrations.runner import CONVERSIONS as STEPS
from leaseforge.features.migrations.runner import Reporter, find_migration, run_migration
from leaseforge.store.sync_store import connect_sync

if __name__ == "__main__":
    url, number = sys.argv[1], int(sys.argv[2])

    def kill_if(is_due: bool) -> None:
        if is_due:
            os.kill(os.getpid(), signal.SIGKILL)

    reporter = Reporter(start=lambda _: kill_if(number == 0), end=lambda step: kill_if(step is STEPS[number - 1]))
    with connect_sync(url) as store:
        store.run(run_migration(store.run(find_migration()), reporter))
