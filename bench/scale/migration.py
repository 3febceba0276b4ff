"""Measures `leaseforge migrate` on data of layout 1: `python -m bench.scale.migration`."""

import time
from dataclasses import dataclass

import click

from bench.harness.measuring import SlowLog
from bench.harness.server import Bench, WorkloadFailed, bench_server
from leaseforge.features.embedded.binary import BUNDLED, ON_PATH
from leaseforge.features.migrations.conversion import Conversion
from leaseforge.features.migrations.runner import Reporter, find_migration, run_migration
from leaseforge.model.keys import queue_key, system_key
from leaseforge.store.sync_store import SyncStore, connect_sync

QUEUE = "old"
CHUNK = 500

# One job in five is dead, in 1,000 groups. Each has two tags and a creator, one in ten a unique key and a fixed delay.
_FILL = """
local PREFIX, now = string.sub(KEYS[1], 1, -6), ARGV[3]
for number = tonumber(ARGV[1]), tonumber(ARGV[2]) do
  local id = string.format('00000000-0000-4000-8000-%012x', number)
  local key, state = PREFIX .. 'job:' .. id, number % 5 == 0 and 'dead' or 'ready'
  redis.call('HSET', key, 'type', 'type-' .. number % 40, 'state', state, 'created_at', now, 'rev', '1', 'seq', number,
    'created_by', 'shop', 'tags', cjson.encode({ 'tenant-' .. number % 50, 'order-' .. number }))
  redis.call('SET', key .. ':in', '{"to":"ada@example.com"}')
  if number % 10 == 1 then
    redis.call('HSET', key, 'unique_key', number, 'options', '{"b":"fixed","bb":40000}')
  end
  if state == 'dead' then
    local group = string.format('%016x', number / 5 % 1000)
    redis.call('HSET', key, 'fp', group, 'finished_at', now)
    redis.call('HSET', PREFIX .. 'dead:groups', group, 'send\\nValueError\\nuser not found')
    redis.call('ZADD', PREFIX .. 'dead:group:' .. group, now, id)
    redis.call('ZADD', PREFIX .. 'dead', now, id)
  else
    redis.call('ZADD', PREFIX .. 'ready', 0, string.format('%016d', number) .. id)
  end
end
"""


@dataclass(frozen=True, slots=True)
class Row:
    """One step. `longest_call_ms` is 0 if no call took 1 ms."""

    name: str
    seconds: float
    longest_call_ms: float


@click.command()
@click.option("--jobs", type=click.IntRange(1, 10_000_000), multiple=True, default=(100_000, 1_000_000))
@click.option("--server", type=click.Choice([BUNDLED, *ON_PATH]), help="Redis server program.")
def main(jobs: tuple[int, ...], server: str | None) -> None:
    """Migrate one queue with 100,000 and with 1,000,000 jobs. Prints each step's time and its longest call in Redis."""
    for size in jobs:
        with bench_server(server) as bench, connect_sync(bench.url, retry_s=60) as store:
            _fill(bench, size)
            rows = _measure(bench, store)
            if (indexed := bench.raw.zcard(queue_key(QUEUE, "index:creator:shop"))) != size:
                raise WorkloadFailed(f"the index has {indexed} of {size} jobs")
        total = Row("total", sum(row.seconds for row in rows), max(row.longest_call_ms for row in rows))
        click.echo(f"{f'{size:,} jobs':56}{'seconds':>9}{'longest call ms':>17}")
        for row in (*rows, total):
            click.echo(f"{row.name:56}{row.seconds:9.2f}{row.longest_call_ms:17.1f}")


def _measure(bench: Bench, store: SyncStore) -> list[Row]:
    rows: list[Row] = []
    log, started = SlowLog(bench.raw), time.perf_counter()

    def end(conversion: Conversion) -> None:
        nonlocal log, started
        seconds = time.perf_counter() - started
        rows.append(Row(conversion.description, seconds, max((ms for ms, _ in log.read()), default=0)))
        log, started = SlowLog(bench.raw), time.perf_counter()

    if migration := store.run(find_migration()):
        store.run(run_migration(migration, Reporter(end=end)))
    return rows


def _fill(bench: Bench, jobs: int) -> None:
    raw, now_s = bench.raw, int(time.time())
    raw.set(system_key("schema"), 1)
    raw.zadd(system_key("queues"), {QUEUE: now_s * 1000})
    fill = raw.register_script(_FILL)
    for first in range(1, jobs + 1, CHUNK):
        fill(keys=[queue_key(QUEUE, "guard")], args=[first, min(jobs, first + CHUNK - 1), now_s * 1000])
    # A day of statistics with as many classes and job types as layout 1 allows.
    fields = {f"{kind}:{size}:type-{n}": 1 for kind in ("wait", "run") for size in range(16) for n in range(100)}
    for hour in range(now_s // 3600 - 24, now_s // 3600):
        raw.hset(queue_key(QUEUE, f"stats:3600:{hour}"), mapping=dict(fields.items()))


if __name__ == "__main__":
    main()
