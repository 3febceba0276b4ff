"""Writes past statistics."""

import time

import redis

from leaseforge.features.statistics.history import BucketSize
from leaseforge.model.keys import SYSTEM, queue_key


def plant_runs(
    raw: redis.Redis,
    job_type: str,
    run_ms: int,
    *,
    ago_s: int = 0,
    jobs: int = 50,
    queue: str = SYSTEM,
    steps=(BucketSize.FIVE_MINUTES, BucketSize.HOUR, BucketSize.DAY),
) -> None:
    """Counts jobs that completed `ago_s` ago, as the roll-up does."""
    for step in steps:
        key = queue_key(queue, f"stats:{step}:{int(time.time() - ago_s) // step}")
        for field in ("completed", f"completed:{job_type}", f"run:{(run_ms**4).bit_length()}:{job_type}"):
            raw.hincrby(key, field, jobs)
        raw.expire(key, 3600)
