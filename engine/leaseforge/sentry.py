"""The integration for Sentry's SDK, version 2 or 3. Only this module imports the SDK."""

from sentry_sdk.integrations import Integration

from leaseforge.model.carried import carry_sentry_trace
from leaseforge.observability import sentry

__all__ = ["LeaseforgeIntegration"]


class LeaseforgeIntegration(Integration):
    """Links each job to the trace that created it, and reports dead jobs as unhandled errors.

    Pass it to `sentry_sdk.init(integrations=[...])` in producers and workers. If Sentry's tracing is on, it also
    records the spans `queue.publish` and `queue.process`.
    """

    identifier = sentry.INTEGRATION
    """Its name in Sentry's SDK."""

    @staticmethod
    def setup_once() -> None:
        """Makes new jobs carry the current trace. Sentry's SDK calls it."""
        carry_sentry_trace(sentry.current_headers)
