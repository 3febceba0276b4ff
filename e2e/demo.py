"""Runs `leaseforge dev` with its demo shop, as `make run` does."""

import os
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from e2e.product import ADMIN
from tests.support import Process, free_port


@dataclass(frozen=True)
class Demo:
    """The running demo."""

    url: str
    process: Process


@contextmanager
def running_demo(folder: Path) -> Iterator[Demo]:
    """Starts the demo with its data in `folder`, and stops it afterwards."""
    address = f"127.0.0.1:{free_port()}"
    env: dict[str, str | None] = {name: None for name in os.environ if name.startswith("LEASEFORGE_")}
    env |= {
        "LEASEFORGE_API_ADDR": address,
        "LEASEFORGE_METRICS_ADDR": "127.0.0.1:0",
        "LEASEFORGE_ADMIN_PASSWORD": ADMIN[1],
    }
    command = [Path(sys.executable).with_name("leaseforge"), "dev"]
    process = Process(command, output_file=folder / "dev.log", env=env, cwd=folder)
    try:
        process.wait_for_output("Leaseforge is running", within_s=120)
        yield Demo(f"http://{address}", process)
    finally:
        process.end()
