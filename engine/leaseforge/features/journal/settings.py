"""Settings of the Postgres journal."""

from dataclasses import dataclass

from leaseforge.common.config import seconds, setting
from leaseforge.features.journal.url import postgres_url

DAY_S = 86_400.0


@dataclass(frozen=True, slots=True)
class JournalSettings:
    """The Postgres database of the journal. Without a URL the process does not use Postgres."""

    pg_dsn: str = setting(
        "LEASEFORGE_PG_DSN",
        default="",
        parse=postgres_url,
        secret=True,
        help="postgresql://user:password@host:5432/database of the journal",
    )
    keep_s: float = setting(
        "LEASEFORGE_JOURNAL_KEEP",
        default=90 * DAY_S,
        parse=seconds(DAY_S, 3650 * DAY_S),
        help="how long the journal keeps jobs after they ended, in whole days",
    )

    @property
    def keep_days(self) -> int:
        """Number of whole days for which ended jobs are kept."""
        return int(self.keep_s // DAY_S)
