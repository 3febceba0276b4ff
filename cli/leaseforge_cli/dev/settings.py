"""Settings of `leaseforge dev`. The server and the worker read their own."""

from dataclasses import dataclass

from leaseforge.common.config import boolean, redis_url, seconds, setting


@dataclass(frozen=True, slots=True)
class DevSettings:
    """Settings for running everything on one machine."""

    redis_url: str | None = setting(
        "LEASEFORGE_REDIS_URL",
        default=None,
        parse=redis_url,
        secret=True,
        help="URL of Redis; an embedded server is started if not set",
    )
    drain_s: float = setting(
        "LEASEFORGE_DRAIN_SECONDS",
        default=30.0,
        parse=seconds(0, 3600),
        help="how long a worker that shuts down may finish its running jobs",
    )
    demo_load: bool = setting(
        "LEASEFORGE_DEMO_LOAD", default=True, parse=boolean, help="enqueue a few demo jobs a second"
    )
