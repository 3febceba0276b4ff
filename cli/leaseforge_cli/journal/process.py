"""The process of `leaseforge journal run`: the copying loop, probes and metrics."""

import asyncio
import signal

import structlog

from leaseforge.features.bulk.history_search import run_history_searches
from leaseforge.features.journal.metrics import journal_metrics
from leaseforge.features.journal.writer import JournalProgress, run_journal
from leaseforge.observability import log_events
from leaseforge.observability.health_server import Health, serve_health
from leaseforge.observability.heartbeats import LoopHeartbeats
from leaseforge.observability.logging import configure_logging
from leaseforge.observability.metrics import process_metrics, render_metrics
from leaseforge.store.async_store import connect
from leaseforge_cli.journal.settings import JournalCommandSettings

REDIS_RETRY_S = 2.0
SILENCE_S = 60.0
"""The process is not ready if its loop had no heartbeat for this long."""

log = structlog.get_logger()


def run_process(settings: JournalCommandSettings) -> None:
    """Copies changed jobs until SIGTERM or SIGINT. Raises StoreUnavailable or StoreUnsuitable at the start."""
    configure_logging(settings.log_level, format=settings.log_format)
    asyncio.run(_copy_until_signal(settings))


async def _copy_until_signal(settings: JournalCommandSettings) -> None:
    stop, heartbeats, progress = asyncio.Event(), LoopHeartbeats(), JournalProgress()
    loop = asyncio.get_running_loop()
    for number in (signal.SIGTERM, signal.SIGINT):
        loop.add_signal_handler(number, stop.set)

    def health() -> Health:
        is_responsive = heartbeats.ages_s().get("journal", 0.0) < SILENCE_S
        return Health(redis_ok=None, accepts_work=is_responsive and not progress.error)

    probes = serve_health(
        settings.metrics_address,
        health=health,
        metrics=lambda: render_metrics([*process_metrics(heartbeats), *journal_metrics(progress)]),
        metrics_token=settings.metrics_token,
    )
    async with connect(settings.redis_url, retry_s=REDIS_RETRY_S) as store:
        await store.check()
        with probes as metrics:
            log.info(log_events.JOURNAL_STARTED, metrics=metrics)
            async with asyncio.TaskGroup() as tasks:
                searches = tasks.create_task(run_history_searches(store, settings.journal.pg_dsn))
                await run_journal(
                    store,
                    settings.journal.pg_dsn,
                    stop=stop,
                    heartbeats=heartbeats,
                    progress=progress,
                    keep_days=settings.journal.keep_days,
                )
                searches.cancel()
    log.info(log_events.JOURNAL_STOPPED)
