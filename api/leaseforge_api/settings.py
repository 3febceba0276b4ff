"""Settings of the server process."""

from collections.abc import Mapping
from dataclasses import dataclass
from urllib.parse import urlsplit

from leaseforge.common.config import EngineSettings, host_and_port, read_settings, seconds, setting
from leaseforge.common.typed_text import split_list
from leaseforge.features.journal.settings import JournalSettings
from leaseforge.model.errors import FieldProblem, SettingsError
from leaseforge.observability.settings import ProcessSettings
from leaseforge_auth.oidc.settings import OidcSettings
from leaseforge_auth.settings import AuthSettings

TRACE_ID = "{trace_id}"


def environment(text: str) -> str:
    """Validates the name shown in the console's badge."""
    if len(text) > 32 or not text.isprintable():
        raise ValueError("must be at most 32 printable characters")
    return text


def host_names(text: str) -> tuple[str, ...]:
    """Parses a list of host names or IP addresses."""
    hosts = tuple(" ".join(split_list(text)).lower().split())
    if any("/" in host or "*" in host or host.count(":") == 1 for host in hosts):
        raise ValueError("must be host names or IP addresses without ports, such as smtp.internal,10.0.0.7")
    return hosts


def trace_url(text: str) -> str:
    """Validates the link to a job's trace."""
    url = urlsplit(text)
    if url.scheme not in ("http", "https") or not url.hostname or TRACE_ID not in text.partition(url.netloc)[2]:
        raise ValueError(f"must be an http or https URL with {TRACE_ID} in its path, query or fragment")
    return text


@dataclass(frozen=True, slots=True)
class HttpSettings(ProcessSettings):
    """Address, shutdown, display and alert settings."""

    api_addr: tuple[str, int] = setting(
        "LEASEFORGE_API_ADDR", default=("127.0.0.1", 8080), parse=host_and_port, help="host:port of API and console"
    )
    stop_delay_s: float = setting(
        "LEASEFORGE_STOP_DELAY",
        default=0.0,
        parse=seconds(0, 300),
        help="how long to keep serving after /ready starts to fail",
    )
    environment: str = setting(
        "LEASEFORGE_ENVIRONMENT", default="development", parse=environment, help="word in the console's badge"
    )
    alert_private_hosts: tuple[str, ...] = setting(
        "LEASEFORGE_ALERT_PRIVATE_HOSTS",
        default=(),
        parse=host_names,
        help="hosts with private addresses that may get alerts, separated by commas",
    )
    trace_url: str = setting(
        "LEASEFORGE_TRACE_URL",
        default="",
        parse=trace_url,
        help="where traces are shown: https://tracing.example.com/trace/{trace_id}; the page of a job links there",
    )


@dataclass(frozen=True, slots=True)
class ServerSettings:
    """Everything `create_app` and `serve` need."""

    http: HttpSettings
    auth: AuthSettings
    engine: EngineSettings
    oidc: OidcSettings
    journal: JournalSettings = JournalSettings()  # noqa: RUF009 -- immutable

    @classmethod
    def read(cls, environ: Mapping[str, str]) -> ServerSettings:
        """Reads all settings. Raises SettingsError that names every invalid variable."""
        problems: list[FieldProblem] = []
        http = _read(HttpSettings, environ, problems)
        auth = _read(AuthSettings, environ, problems)
        engine = _read(EngineSettings, environ, problems)
        oidc = _read(OidcSettings, environ, problems)
        journal = _read(JournalSettings, environ, problems)
        if oidc is not None and auth is not None:
            oidc = _completed(oidc, auth, problems)
        if problems or http is None or auth is None or engine is None or oidc is None or journal is None:
            raise SettingsError(problems)
        return cls(http, auth, engine, oidc, journal)


def _completed(oidc: OidcSettings, auth: AuthSettings, problems: list[FieldProblem]) -> OidcSettings | None:
    """Adds the server's own addresses to the settings of single sign-on."""
    if not auth.password_login and not oidc.is_on:
        message = "must stay on without single sign-on (LEASEFORGE_OIDC_ISSUER), or no user could sign in"
        problems.append(FieldProblem("LEASEFORGE_PASSWORD_LOGIN", message))
    try:
        return oidc.completed(web_url=auth.web_url, root_path=auth.root_path)
    except SettingsError as error:
        problems += error.problems
        return None


def _read[S](part: type[S], environ: Mapping[str, str], problems: list[FieldProblem]) -> S | None:
    try:
        return read_settings(part, environ)
    except SettingsError as error:
        problems += error.problems
        return None
