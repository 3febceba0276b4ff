"""Settings that servers and workers share."""

from dataclasses import dataclass

from leaseforge.common.config import one_of, setting, settings_group
from leaseforge.observability.logging import FORMATS, parse_levels
from leaseforge.observability.metrics import parse_metrics_token
from leaseforge.observability.tracing_settings import OFF, TracingSettings


@dataclass(frozen=True, slots=True)
class ProcessSettings:
    """Settings of logging, metrics and tracing."""

    log_level: str = setting(
        "LEASEFORGE_LOG_LEVEL",
        default="info",
        parse=parse_levels,
        help="debug, info, warning or error; info,worker=debug also logs each step of each job",
    )
    log_format: str = setting(
        "LEASEFORGE_LOG_FORMAT",
        default="auto",
        parse=one_of(*FORMATS),
        help="json, text, dev (one line for each job), or auto: text on a terminal, else json",
    )
    metrics_token: str = setting(
        "LEASEFORGE_METRICS_TOKEN",
        default="",
        parse=parse_metrics_token,
        secret=True,
        help="bearer token that /metrics asks for; open to everybody without",
    )
    tracing: TracingSettings = settings_group(TracingSettings, default=OFF)  # noqa: RUF009 -- a field() like the others
