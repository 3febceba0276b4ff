"""Reads the URL of a destination: as its provider hands it out, or in the form of Apprise."""

import re
from dataclasses import dataclass, field
from urllib.parse import unquote

from leaseforge.model.errors import LeaseforgeError

MAX_URL = 2000
WEBHOOK, TEAMS = "Webhook", "Microsoft Teams"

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
    "jsons://": WEBHOOK,
    "json://": WEBHOOK,
    "workflows://": TEAMS,
    "mmosts://": "Mattermost",
}
"""By the start of the URL. Other Apprise schemes can act on the server's machine."""
OPTIONS = (
    *("to", "cc", "bcc", "from", "user", "pass", "smtp", "mode"),
    *("channel", "thread", "region", "priority", "pa", "route"),
)
"""Other Apprise options can read local files, follow redirects or hide failures."""

_HEADER = re.compile(r"\+[\w-]+")
_WEB_URL = re.compile(r"http(?P<tls>s?)://(?P<authority>[^/?#]*)(?P<path>[^?#]*)\??(?P<query>[^#]*)")
_TEAMS_PATH = re.compile(
    r"(?P<pa>/powerautomate/automations/direct(?:/cu/(?P<route>\d+))?)?"
    r"/workflows/(?P<workflow>[\w-]+)/triggers/manual/paths/invoke/?"
)
_DISCORD_HOST = re.compile(r"((ptb|canary)\.)?discord(app)?\.com")
_DISCORD_PATH = re.compile(r"/api(?:/v\d+)?/webhooks/(\d+/[\w-]+)/?")
_GOOGLE_CHAT_PATH = re.compile(r"/v1/spaces/([\w-]+)/messages/?")


class DestinationError(LeaseforgeError):
    """A destination is invalid or did not take a message. The text never contains the URL."""


@dataclass(frozen=True, slots=True)
class Destination:
    """An Apprise URL without its query, and its checked options.

    `path` and `query` are for a webhook. They are sent as they are, because a signature may cover their spelling.
    """

    service: str
    address: str = field(repr=False)
    options: dict[str, str] = field(repr=False)
    path: str = field(default="", repr=False)
    query: str = field(default="", repr=False)

    @property
    def has_fixed_host(self) -> bool:
        """Whether messages go to the provider's host, whatever the URL says."""
        return self.service in _FIXED_HOST.values()


def parse_destination(url: str) -> Destination:
    """Finds the service of a URL and checks its options. It does not check the host. Raises DestinationError."""
    if len(url) > MAX_URL or not re.fullmatch(r"[!-~]*", url):
        raise DestinationError(f"the URL must be at most {MAX_URL:,} ASCII characters without spaces")
    for start, service in SERVICES.items():
        if url.startswith(start):
            return _parse_apprise_url(service, url)
    if pasted := _WEB_URL.match(url):
        return _parse_provider_url(pasted) or _parse_webhook_url(pasted)
    others = ", ".join(start for start in SERVICES if start.endswith("://"))
    raise DestinationError(f"the URL must start with one of https://, http://, {others}")


def _parse_apprise_url(service: str, url: str) -> Destination:
    address, _, query = url.partition("?")
    parts = query.split("&")
    passed_on = [part for part in parts if service == WEBHOOK and part.startswith("-")]
    options = _decode([part for part in parts if part not in passed_on])
    if not all(name in OPTIONS or _HEADER.fullmatch(name) for name in options):
        extras = ", +Header and -parameter" if service == WEBHOOK else " and +Header"
        raise DestinationError(f"the URL may only have the options {', '.join(OPTIONS)}{extras}")
    if service == "Email" and re.search(r":465(/|$)", address):
        options.setdefault("mode", "ssl")  # this port has no STARTTLS
    return Destination(service, address, options, query="&".join(part[1:] for part in passed_on))


def _parse_provider_url(url: re.Match[str]) -> Destination | None:
    """Returns None unless the URL is from Teams, Discord or Google Chat."""
    host, path = url["authority"].lower().partition(":")[0], url["path"]
    query = _decode(url["query"].split("&"))
    if teams := url["tls"] and _TEAMS_PATH.fullmatch(path):
        options = _require(query, TEAMS, "sig") | _rename(query, {"api-version": "ver"})
        options |= {"pa": "yes"} if teams["pa"] else {}
        options |= {"route": teams["route"]} if teams["route"] else {}
        return Destination(TEAMS, f"workflows://{url['authority']}/{teams['workflow']}", options)
    if host.endswith(".webhook.office.com"):
        raise DestinationError("this is the URL of an Office 365 connector: create a webhook with Workflows in Teams")
    if _DISCORD_HOST.fullmatch(host):
        if not (discord := _DISCORD_PATH.fullmatch(path)):
            raise _incomplete("Discord")
        return Destination("Discord", f"discord://{discord[1]}", _rename(query, {"thread_id": "thread"}))
    if host == "chat.googleapis.com":
        if not (space := _GOOGLE_CHAT_PATH.fullmatch(path)):
            raise _incomplete("Google Chat")
        options = _require(query, "Google Chat", "key", "token") | _rename(query, {"threadKey": "thread"})
        return Destination("Google Chat", f"gchat://{space[1]}", options)
    return None


def _parse_webhook_url(url: re.Match[str]) -> Destination:
    parts = url["query"].split("&")
    headers = [part for part in parts if _HEADER.fullmatch(part.partition("=")[0])]
    query = "&".join(part for part in parts if part not in headers)
    return Destination(WEBHOOK, f"json{url['tls']}://{url['authority']}", _decode(headers), url["path"], query)


def _decode(parts: list[str]) -> dict[str, str]:
    pairs = (part.partition("=") for part in parts if part)
    return {unquote(name): unquote(value) for name, _, value in pairs}


def _rename(query: dict[str, str], names: dict[str, str]) -> dict[str, str]:
    return {option: query[name] for name, option in names.items() if query.get(name)}


def _require(query: dict[str, str], service: str, *names: str) -> dict[str, str]:
    if not all(map(query.get, names)):
        raise _incomplete(service)
    return {name: query[name] for name in names}


def _incomplete(service: str) -> DestinationError:
    return DestinationError(f"this is not a complete {service} webhook URL: copy all of it again")
