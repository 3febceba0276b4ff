"""Settings that turn tracing on and choose the protocol. The OpenTelemetry SDK reads all its other variables itself."""

from dataclasses import dataclass
from importlib.util import find_spec

from leaseforge.common.config import boolean, setting
from leaseforge.common.packages import install_command
from leaseforge.model.errors import FieldProblem, SettingsError

_PACKAGES = (
    "opentelemetry.sdk",
    "opentelemetry.exporter.otlp.proto.grpc",
    "opentelemetry.exporter.otlp.proto.http",
)


def has_packages() -> bool:
    """Returns whether the packages of the extra `otel` are installed, without importing them."""
    try:
        return all(find_spec(name) is not None for name in _PACKAGES)
    except ModuleNotFoundError:
        return False


@dataclass(frozen=True, slots=True)
class TracingSettings:
    """Settings for recording and sending traces."""

    enabled: bool = setting(
        "OTEL_TRACING_ENABLED",
        default=False,
        parse=boolean,
        help="record traces; they go to the endpoint, or else to the tracer provider of a worker's program",
    )
    base_endpoint: str = setting(
        "OTEL_EXPORTER_OTLP_ENDPOINT",
        default="",
        help="the collector: host:port for OTLP over gRPC, or an http(s) URL for OTLP over HTTP (/v1/traces is added)",
    )
    traces_endpoint: str = setting(
        "OTEL_EXPORTER_OTLP_TRACES_ENDPOINT",
        default="",
        help="the same for traces only; /v1/traces is not added",
    )
    base_protocol: str = setting(
        "OTEL_EXPORTER_OTLP_PROTOCOL",
        default="",
        help="grpc or http/protobuf; by default the form of the endpoint decides",
    )
    traces_protocol: str = setting(
        "OTEL_EXPORTER_OTLP_TRACES_PROTOCOL",
        default="",
        help="the same for traces only",
    )

    def __post_init__(self) -> None:
        if self.is_on and not has_packages():
            message = f"needs packages that are not installed: {install_command('otel')}"
            raise SettingsError([FieldProblem("OTEL_TRACING_ENABLED", message)])

    @property
    def uses_program_provider(self) -> bool:
        """True if a worker records its spans with the program's tracer provider."""
        return self.enabled and not self.endpoint

    @property
    def is_on(self) -> bool:
        """True if Leaseforge sends traces to the endpoint."""
        return self.enabled and bool(self.endpoint)

    @property
    def endpoint(self) -> str:
        """The address of the collector, or ''."""
        return self.traces_endpoint or self.base_endpoint

    @property
    def uses_grpc(self) -> bool:
        """True if traces are sent over gRPC instead of HTTP."""
        protocol = self.traces_protocol or self.base_protocol
        return protocol == "grpc" if protocol else "://" not in self.endpoint


OFF = TracingSettings()
