"""`python -m bench.features.producer MODULE:FUNCTION WARM_UP COUNT` calls a function and prints what a call costs."""

import json
import os
import pkgutil
import sys
from pathlib import Path

import redis

from bench.harness.measuring import Meter
from bench.harness.server import Bench


def main(function: str, warm_up: int, count: int) -> None:
    """Calls the function `warm_up` times before it measures."""
    enqueue, url = pkgutil.resolve_name(function), os.environ["LEASEFORGE_REDIS_URL"]
    for _ in range(warm_up):
        enqueue()
    with redis.Redis.from_url(url) as raw:
        meter = Meter(Bench(url, raw, "", Path()))
        for _ in range(count):
            enqueue()
        print(json.dumps(meter.stop(count)))


if __name__ == "__main__":
    main(sys.argv[1], int(sys.argv[2]), int(sys.argv[3]))
