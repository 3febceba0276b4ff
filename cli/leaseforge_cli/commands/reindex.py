"""`leaseforge reindex`: repairs the search index."""

import os

import click

from leaseforge.common.config import EngineSettings, read_settings
from leaseforge.core.queries.queues import list_queue_names
from leaseforge.features.search.reindex import reindex_queue
from leaseforge.store.sync_store import connect_sync
from leaseforge_cli.exit_codes import CommandFailed, ExitCode


@click.command()
@click.argument("queues", nargs=-1)
def reindex(queues: tuple[str, ...]) -> None:
    """Repair the search index and the counts by job type.

    Needed only after another program has changed keys in Redis. Without QUEUES it repairs all queues. It changes no
    job and is safe while workers run.
    """
    uncounted = []
    with connect_sync(read_settings(EngineSettings, os.environ).redis_url) as store:
        store.check()
        known = store.run(list_queue_names())
        if unknown := sorted(set(queues).difference(known)):
            raise CommandFailed(f"no queue named {unknown[0]!r}: see `leaseforge queues list`", ExitCode.NOT_FOUND)
        for queue in queues or known:
            result = store.run(reindex_queue(queue))
            click.echo(f"{queue}: indexed {result.jobs:,} job{'' if result.jobs == 1 else 's'}")
            if result.uncounted:
                uncounted.append(f"{queue} ({', '.join(result.uncounted)})")
    if uncounted:
        raise CommandFailed(
            f"jobs changed during the count, so these counts by type stay as they were: {', '.join(uncounted)}. "
            "If they are wrong, stop the queue's workers and producers and run the command again.",
            ExitCode.CONFLICT,
        )
