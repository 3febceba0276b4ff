"""Settings of `leaseforge journal`."""

from dataclasses import dataclass

from leaseforge.common.config import redis_url_setting, settings_group
from leaseforge.features.journal.settings import JournalSettings
from leaseforge.observability.health_server import metrics_address_setting
from leaseforge.observability.settings import ProcessSettings


@dataclass(frozen=True, slots=True, kw_only=True)
class JournalCommandSettings(ProcessSettings):
    """Settings of all `leaseforge journal` commands. Probes and metrics belong to `leaseforge journal run`."""

    redis_url: str = redis_url_setting()
    metrics_address: tuple[str, int] | None = metrics_address_setting(8084)
    journal: JournalSettings = settings_group(JournalSettings, default=JournalSettings())  # noqa: RUF009
