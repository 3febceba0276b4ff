"""Checks and encrypts the URLs of destinations, and sends messages to them with Apprise."""

import logging
import re
import socket
from collections.abc import Mapping
from contextlib import suppress
from importlib.util import find_spec
from typing import TYPE_CHECKING
from urllib.parse import quote, unquote, urlencode

import anyio
from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import AESSIV

from leaseforge.errors import LeaseforgeError
from leaseforge.packages import install_command
from leaseforge_api.alerts.model import AlertRule, Message
from leaseforge_api.settings import ServerSettings
from leaseforge_auth.oidc.fetching import is_allowed_address
from leaseforge_auth.tokens.jwt import derive

if TYPE_CHECKING:
    from apprise import NotifyBase

TIMEOUT_S = 15
MAX_URL = 2000

_FIXED_HOST = {
    "slack://": "Slack",
    "https://hooks.slack.com/services/": "Slack",
    "pagerduty://": "PagerDuty",
    "discord://": "Discord",
    "tgram://": "Telegram",
    "gchat://": "Google Chat",
    "pover://": "Pushover",
}
SERVICES = _FIXED_HOST | {
    "mailtos://": "Email",
    "mailto://": "Email",
    "jsons://": "Webhook",
    "json://": "Webhook",
    "workflows://": "Microsoft Teams",
    "mmosts://": "Mattermost",
}
"""By the start of the URL. Other Apprise schemes can act on the server's machine."""
OPTIONS = ("to", "cc", "bcc", "from", "user", "pass", "smtp", "mode", "channel", "thread", "region", "priority", "pa")
"""Other Apprise options can read local files, follow redirects or hide failures."""
_WITH_MENTIONS = ("Discord", "Google Chat", "Mattermost", "Microsoft Teams", "Telegram")
"""A job type such as `@everyone` must not notify a whole chat. Apprise escapes for Slack."""


class DestinationError(LeaseforgeError):
    """A destination is invalid or did not take a message. The text never contains the URL."""


class AlertSender:
    """Sends alerts with the settings of this server. All methods but `encrypt` raise DestinationError."""

    def __init__(self, settings: ServerSettings) -> None:
        auth, (host, port) = settings.auth, settings.http.api_addr
        local_url = f"http://[{host}]:{port}" if ":" in host else f"http://{host}:{port}"
        origin = "/".join((auth.web_url or local_url).split("/")[:3])
        self._console_url = f"{origin}{auth.root_path}/console"
        self._environment = settings.http.environment
        self._private_hosts = settings.http.alert_private_hosts
        self._ciphers = [AESSIV(derive(secret, "leaseforge alert url")) for secret in auth.auth_secret]

    def encrypt(self, url: str) -> bytes:
        """Encrypts with the newest secret. The same URL gives the same bytes."""
        return self._ciphers[0].encrypt(url.encode(), None)

    def decrypt(self, encrypted_url: bytes) -> str:
        """Decrypts with any of the secrets."""
        for cipher in self._ciphers:
            with suppress(InvalidTag):
                return cipher.decrypt(encrypted_url, None).decode()
        raise DestinationError("the URL was saved with another LEASEFORGE_AUTH_SECRET: enter it again")

    async def check(self, url: str) -> str:
        """Validates a URL and returns the name of its service."""
        await anyio.to_thread.run_sync(self._load_plugin, url, {})
        return _find_service(url)

    async def send(self, rule: AlertRule, message: Message) -> None:
        """Sends one message in a thread. Waits at most `TIMEOUT_S`."""
        with anyio.move_on_after(TIMEOUT_S):
            return await anyio.to_thread.run_sync(self._send, rule, message, abandon_on_cancel=True)
        raise DestinationError(f"the destination did not answer within {TIMEOUT_S} s")

    def _send(self, rule: AlertRule, message: Message) -> None:
        link = self._console_url + message.path
        options = {
            "PagerDuty": {"action": "map", "dedup": message.incident_id, "click": link},
            "Webhook": {":event": message.event, ":incident_id": message.incident_id, ":link": link},
        }
        plugin = self._load_plugin(self.decrypt(rule.encrypted_url), options.get(rule.service, {}))
        from apprise import Apprise

        levels = {"opened": "failure" if message.is_critical else "warning", "closed": "success", "test": "info"}
        title, body = f"[{self._environment}] {message.title}", f"{message.text}\n{link}"
        if rule.service in _WITH_MENTIONS:
            title, body = (re.sub("[@<]", "\\g<0>\N{ZERO WIDTH SPACE}", text) for text in (title, body))
        with Apprise(plugin).notify(body, title, levels[message.event], body_format="text") as result:
            if result:
                return
            if status := re.search(r"error=(\d{3})\b", " ".join(entry.message for entry in result.logs())):
                raise DestinationError(f"the destination answered with HTTP status {status[1]}")
        raise DestinationError("the destination is unreachable or refused the message: check the URL and its password")

    def _load_plugin(self, url: str, options: Mapping[str, str]) -> "NotifyBase":
        service = _find_service(url)
        if not find_spec("apprise"):
            raise DestinationError(f"the server needs the extra `alerts`: {install_command('alerts')}")
        from apprise import Apprise, AppriseAsset

        logging.getLogger("apprise").propagate = False  # its lines contain parts of URLs
        asset = AppriseAsset(
            app_id="Leaseforge",
            app_desc="Leaseforge",
            app_url=self._console_url,
            image_url_mask="",
            image_url_logo="",
            http_redirects=False,
        )
        address, _, query = url.partition("?")
        # Encoded again, so that Apprise sees exactly the options that were checked.
        query = urlencode({**_parse_options(query), **options}, quote_via=quote, safe=":")
        plugin = None
        with suppress(ValueError, TypeError):
            plugin = Apprise.instantiate(f"{address}?{query}".rstrip("?"), asset=asset)
        if plugin is None:
            raise DestinationError(f"this is not a complete {service} URL: compare it with docs/alerts.md")
        if service not in _FIXED_HOST.values():
            self._check_host(getattr(plugin, "smtp_host", "") or plugin.host)
        return plugin

    def _check_host(self, host: str) -> None:
        host = host.strip("[]").lower()
        if host in self._private_hosts:
            return
        try:
            addresses = [str(found[4][0]) for found in socket.getaddrinfo(host, None)]
        except (OSError, ValueError):
            raise DestinationError("the host name cannot be resolved: check its spelling") from None
        if not all(is_allowed_address(address, is_own=False) for address in addresses):
            raise DestinationError("the host has a private address: add it to LEASEFORGE_ALERT_PRIVATE_HOSTS")


def _find_service(url: str) -> str:
    if len(url) > MAX_URL or not re.fullmatch(r"[!-~]*", url):
        raise DestinationError(f"the URL must be at most {MAX_URL:,} ASCII characters without spaces")
    for start, service in SERVICES.items():
        if url.startswith(start):
            return service
    if url.startswith(("http://", "https://")):
        raise DestinationError("for a webhook, replace https:// with jsons:// or http:// with json://")
    raise DestinationError(f"the URL must start with one of {', '.join(SERVICES)}")


def _parse_options(query: str) -> dict[str, str]:
    pairs = (part.partition("=") for part in query.split("&") if part)
    options = {unquote(name): unquote(value) for name, _, value in pairs}
    if not all(name in OPTIONS or re.fullmatch(r"\+[\w-]+", name) for name in options):
        raise DestinationError(f"the URL may only have the options {', '.join(OPTIONS)} and +Header")
    return options
