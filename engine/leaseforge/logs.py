"""The first release's name for `leaseforge.observability.logging`."""

from leaseforge.model.compat import warn
from leaseforge.observability.logging import configure_logging as configure

__all__ = ["configure"]

warn("leaseforge.logs.configure", "leaseforge.observability.logging.configure_logging")
