"""The spans of one claimed job. Imported only if tracing is on."""

from opentelemetry.context import Context
from opentelemetry.trace import Span, set_span_in_context

from leaseforge.observability.tracing_spans import context_of

_NOTHING = Context()


class JobTrace:
    """The spans of one claimed job."""

    __slots__ = ("claim", "context", "ended_ns", "execute", "is_recorded", "parent")

    def __init__(self, claim: Span) -> None:
        self.parent = parent = set_span_in_context(claim, _NOTHING)
        self.claim = claim
        self.is_recorded = claim.get_span_context().trace_flags.sampled
        """True if the trace of this job is recorded."""
        self.execute: Span | None = None
        self.context = parent
        """The context in which the handler runs."""
        self.ended_ns = 0

    @property
    def log_fields(self) -> dict[str, str]:
        """The fields of log lines about this job."""
        context = (self.execute or self.claim).get_span_context()
        return {"trace_id": f"{context.trace_id:032x}", "span_id": f"{context.span_id:016x}"}

    @property
    def carried(self) -> tuple[str, str]:
        """The traceparent and tracestate of the attempt, for a child process."""
        return context_of(self.execute or self.claim) or ("", "")
