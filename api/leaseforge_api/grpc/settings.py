"""Settings of the gRPC gateway."""

import ipaddress
import ssl
from dataclasses import dataclass

from leaseforge.common.config import boolean, host_and_port, redis_url_setting, seconds, setting
from leaseforge.model.errors import FieldProblem, SettingsError
from leaseforge.observability.health_server import metrics_address_setting
from leaseforge.observability.settings import ProcessSettings
from leaseforge_auth.settings import auth_secrets


@dataclass(frozen=True, slots=True, kw_only=True)
class GatewaySettings(ProcessSettings):
    """Settings of one gateway process."""

    redis_url: str = redis_url_setting()
    auth_secret: tuple[str, ...] = setting(
        "LEASEFORGE_AUTH_SECRET",
        parse=auth_secrets,
        secret=True,
        verbatim=True,
        help="the same value as on the server, which signs access tokens with it",
    )
    address: tuple[str, int] = setting(
        "LEASEFORGE_GATEWAY_ADDR",
        default=("127.0.0.1", 50051),
        parse=host_and_port,
        help="host:port of the gRPC gateway",
    )
    requires_token: bool = setting(
        "LEASEFORGE_GATEWAY_AUTH",
        default=True,
        parse=boolean,
        help="off: clients may enqueue without a token, on a loopback address or with client certificates only",
    )
    tls_cert: str = setting("LEASEFORGE_GATEWAY_TLS_CERT", default="", help="PEM file with the certificate chain")
    tls_key: str = setting("LEASEFORGE_GATEWAY_TLS_KEY", default="", help="PEM file with the certificate's private key")
    client_ca: str = setting(
        "LEASEFORGE_GATEWAY_CLIENT_CA",
        default="",
        help="PEM file with certificate authorities; clients must present a certificate of one of them",
    )
    stop_delay_s: float = setting(
        "LEASEFORGE_STOP_DELAY",
        default=0.0,
        parse=seconds(0, 300),
        help="how long a stopping gateway still accepts calls while its health is NOT_SERVING",
    )
    metrics_address: tuple[str, int] | None = metrics_address_setting(8083)

    def __post_init__(self) -> None:
        """Checks settings that depend on each other. Raises SettingsError."""
        if problems := [*self._auth_problems(), *self._tls_problems()]:
            raise SettingsError(problems)

    @property
    def address_text(self) -> str:
        """The address as host:port, with brackets around an IPv6 address."""
        host, port = self.address
        return f"[{host}]:{port}" if ":" in host else f"{host}:{port}"

    def _auth_problems(self) -> list[FieldProblem]:
        if self.requires_token or _is_loopback(self.address[0]) or self.client_ca:
            return []
        message = (
            f"cannot be off on {self.address_text}, because other machines could enqueue jobs: "
            "turn it on and send tokens, listen on 127.0.0.1, "
            "or require client certificates (LEASEFORGE_GATEWAY_CLIENT_CA)"
        )
        return [FieldProblem("LEASEFORGE_GATEWAY_AUTH", message)]

    def _tls_problems(self) -> list[FieldProblem]:
        if bool(self.tls_cert) != bool(self.tls_key):
            missing = "LEASEFORGE_GATEWAY_TLS_KEY" if self.tls_cert else "LEASEFORGE_GATEWAY_TLS_CERT"
            return [FieldProblem(missing, "is required: TLS needs both a certificate and its key")]
        if not self.tls_cert:
            message = "needs LEASEFORGE_GATEWAY_TLS_CERT and LEASEFORGE_GATEWAY_TLS_KEY"
            return [FieldProblem("LEASEFORGE_GATEWAY_CLIENT_CA", message)] if self.client_ca else []
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        problems = []
        try:
            context.load_cert_chain(self.tls_cert, self.tls_key, password="")
        except (OSError, ValueError) as error:
            message = f"cannot be used with LEASEFORGE_GATEWAY_TLS_KEY: {error}. Both must be PEM files in UTF-8"
            problems.append(FieldProblem("LEASEFORGE_GATEWAY_TLS_CERT", message))
        try:
            if self.client_ca:
                context.load_verify_locations(self.client_ca)
        except (OSError, ValueError) as error:
            problems.append(
                FieldProblem("LEASEFORGE_GATEWAY_CLIENT_CA", f"cannot be used: {error}. It must be a PEM file in UTF-8")
            )
        return problems


def _is_loopback(host: str) -> bool:
    """Returns whether only this machine can reach the address. Names except localhost may resolve to any address."""
    try:
        return host == "localhost" or ipaddress.ip_address(host).is_loopback
    except ValueError:
        return False
