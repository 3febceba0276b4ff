"""Parses Redis URLs for a single server, Sentinel or Cluster."""

import re
import ssl
from collections.abc import Mapping
from dataclasses import dataclass, field
from ipaddress import ip_address
from typing import Any
from urllib.parse import SplitResult, parse_qsl, quote, unquote, urlsplit

from leaseforge.common import typed_text
from leaseforge.common.errors import BadInput, FieldProblem
from leaseforge.common.redaction import MASK

_KINDS = {"redis": "single", "valkey": "single", "sentinel": "sentinel", "cluster": "cluster"}
_TLS_KINDS = {f"{scheme}s": kind for scheme, kind in _KINDS.items()}
_SCHEMES = _KINDS | _TLS_KINDS | {"unix": "single"}
_TLS_FILES = ("ca_certs", "certfile", "keyfile")
_TLS_OPTIONS = (*_TLS_FILES, "check_hostname", "cert_reqs")
_SENTINEL_OPTIONS = tuple(f"sentinel_{name}" for name in ("username", "password", "tls", *_TLS_OPTIONS))
_AZURE_CONNECTION_STRING = re.compile(r"([\w.-]+:\d+),(\w+=.*)")
_COMMENT = re.compile(r"(?<=\s)#[^@]*+\Z")
"""Docker and systemd keep a comment at the end of a line of an env file. With an @ it could be part of a password."""
_REDIS_CLI_COMMAND = re.compile(r"(?:redis|valkey)-cli(?: +--tls)? +-u +(\S+)(?: +--tls)?")
_ELASTICACHE_CLUSTER_HOST = re.compile(r"(.+\.)?clustercfg\..+\.amazonaws\.com")


class Secret(str):
    """A password, or a URL with one. Error trackers send the repr of local variables, so the repr hides the text."""

    __slots__ = ()

    def __repr__(self) -> str:
        return "'[masked]'"


@dataclass(frozen=True, slots=True)
class RedisUrl:
    """The address of Redis. `kind` is single, sentinel or cluster.

    Single server: redis://[user:pass@]host:port/db, rediss:// for TLS, or unix://[user:pass@]/path?db=0
    Sentinel: sentinel://[user:pass@]host:port,host:port/service?db=0, sentinels:// for TLS
    Cluster: cluster://host:port,host:port, clusters:// for TLS

    docs/operations/redis.md lists the query options.
    """

    kind: str
    hosts: tuple[tuple[str, int], ...] = ()
    path: str | None = None
    db: int = 0
    username: str | None = None
    password: str | None = field(default=None, repr=False)
    tls: bool = False
    service: str = ""
    protocol: int | None = None
    tls_options: Mapping[str, str | bool] = field(default_factory=dict)
    sentinel_auth: Mapping[str, str] = field(default_factory=dict, repr=False)
    sentinel_tls: Mapping[str, str | bool] | None = None
    """The TLS options for the Sentinels, or None for plaintext."""

    def connection_options(self) -> dict[str, Any]:
        """Keyword arguments for redis-py's clients, without host and port."""
        options: dict[str, Any] = {"username": self.username, "password": self.password}
        if self.kind != "cluster":
            options["db"] = self.db
        if self.protocol is not None:
            options["protocol"] = self.protocol
        if self.tls:
            options |= _with_tls_defaults(self.tls_options)
        return options

    def sentinel_options(self) -> dict[str, Any]:
        """Keyword arguments for redis-py's connections to the Sentinels."""
        if self.sentinel_tls is None:
            return dict(self.sentinel_auth)
        return {**_with_tls_defaults(self.sentinel_tls), **self.sentinel_auth}

    def credentials(self) -> dict[str, Any]:
        """The fields that the address of another server of the same deployment needs too."""
        return {
            "username": self.username,
            "password": self.password,
            "protocol": self.protocol,
            "tls": self.tls,
            "tls_options": self.tls_options,
        }

    def has_database_of(self, url: str) -> bool:
        """Returns whether `url` names the same database. Credentials and options may differ."""
        return self.locate() == parse_redis_url(url).locate()

    def locate(self) -> tuple[object, ...]:
        """Returns the parts that tell one database from another."""
        hosts = {("localhost" if host in ("127.0.0.1", "::1") else host.lower(), port) for host, port in self.hosts}
        return self.kind, hosts, self.path, self.service, self.db

    def __hash__(self) -> int:
        return hash((self.kind, self.hosts, self.path, self.db))

    def __str__(self) -> str:
        """The address without credentials, for logs."""
        where = self.path or ",".join(f"{host}:{port}" for host, port in self.hosts)
        return mask_path(f"{self.kind} {where}/{self.service or self.db}")


def mask_path(path: str) -> str:
    """Masks a password in the path of a socket or the name of a service. It ends up there if a URL has & for its ?."""
    start, option, _ = path.partition("password=")
    return f"{start}{option}{MASK}" if option else path


def _with_tls_defaults(options: Mapping[str, str | bool]) -> dict[str, Any]:
    # The strict flag refuses private authorities that lack optional extensions, as Memorystore's do.
    return {"ssl": True, "ssl_check_hostname": True, "ssl_exclude_verify_flags": [ssl.VERIFY_X509_STRICT], **options}


def parse_redis_url(url: str) -> RedisUrl:
    """Parses a Redis URL. Raises BadInput; its text never contains the password."""
    parts = _split(_from_azure(_from_redis_cli(typed_text.unquote(_COMMENT.sub("", url)))))
    credentials, _, netloc = parts.netloc.rpartition("@")
    username, _, password = credentials.partition(":")
    kind, has_tls = _SCHEMES[parts.scheme], parts.scheme in _TLS_KINDS
    query = _parse_query(parts.query, kind)
    path = unquote(parts.path)
    is_unix = parts.scheme == "unix"
    if is_unix and not path:
        raise _bad("needs the path of a socket")
    service = path.strip("/") if kind == "sentinel" else ""
    if kind == "sentinel" and not service:
        raise _bad("needs the name of the service as its path, such as sentinel://host:26379/mymaster")
    db_text = query.get("db", path.strip("/") if kind != "sentinel" and not is_unix else "") or "0"
    if not db_text.isdecimal() or int(db_text) > 1_000_000:
        raise _bad("needs a number as its database")
    if query.get("protocol", "2") not in ("2", "3"):
        raise _bad("needs 2 or 3 as its protocol")
    hosts = () if is_unix else tuple(_hosts(netloc, 26379 if kind == "sentinel" else 6379))
    if kind == "single" and any(_ELASTICACHE_CLUSTER_HOST.fullmatch(host) for host, _ in hosts):
        kind = "cluster"
    tls_options = _tls_options(query, "", has_tls=has_tls)
    has_sentinel_tls = kind == "sentinel" and _flag(query, "sentinel_tls", default=has_tls)
    sentinel_tls = tls_options | _tls_options(query, "sentinel_", has_tls=has_sentinel_tls)
    address = RedisUrl(
        kind=kind,
        hosts=hosts,
        path=path if is_unix else None,
        db=int(db_text),
        username=unquote(username) or None,
        password=Secret(unquote(password)) or None,
        tls=has_tls,
        service=service,
        protocol=int(query["protocol"]) if "protocol" in query else None,
        tls_options=tls_options,
        sentinel_auth={
            name: Secret(value) for name in ("username", "password") if (value := query.get(f"sentinel_{name}"))
        },
        sentinel_tls=sentinel_tls if has_sentinel_tls else None,
    )
    _check(address, allow_plaintext=_flag(query, "allow_plaintext", default=False))
    return address


def _from_redis_cli(text: str) -> str:
    """Returns the URL of `redis-cli --tls -u URL`, which providers offer to copy. Returns other text unchanged."""
    match = _REDIS_CLI_COMMAND.fullmatch(text)
    if match is None:
        return text
    url = typed_text.unquote(match[1])
    return re.sub("^(redis|valkey)://", r"\1s://", url) if "--tls" in text.split() else url


def _from_azure(text: str) -> str:
    """Converts `host:port,password=...,ssl=True` to a URL. Returns other text unchanged."""
    match = _AZURE_CONNECTION_STRING.fullmatch(text)
    if match is None:
        return text
    options = {name.lower(): value for name, value in re.findall(r"(\w+)=([^,]*)", match[2])}
    scheme = "rediss" if _flag(options, "ssl", default=False) else "redis"
    user, password, db = (quote(options.get(name, ""), safe="") for name in ("user", "password", "defaultdatabase"))
    return f"{scheme}://{user}:{password}@{match[1]}/{db}"


def _split(url: str) -> SplitResult:
    advice = "Percent-encode special characters in users and passwords, such as / as %2F and @ as %40"
    try:
        parts = urlsplit(url)
    except ValueError:
        raise _bad(f"is not a URL. {advice}") from None  # The cause may quote the password.
    if parts.scheme in ("http", "https"):
        raise _bad("is the address of a web API. Use the provider's Redis URL, which begins with rediss:// or redis://")
    if parts.scheme not in _SCHEMES:
        raise _bad(f"must begin with one of {', '.join(s + '://' for s in _SCHEMES)}")
    if re.search(r"\s#", url):
        raise _bad(f"is ambiguous. Put a comment on its own line. {advice}")
    # Otherwise a part of the password would be used, and logged, as the host.
    if "#" in url or "@" in parts.query or ("@" in parts.path and parts.netloc.rpartition("@")[2]):
        raise _bad(f"is ambiguous. {advice}")
    return parts


def _parse_query(text: str, kind: str) -> dict[str, str]:
    # A plus in a password is not a space. URLs written for redis-py or Celery prefix the TLS options with ssl_.
    query = {name.removeprefix("ssl_"): value for name, value in parse_qsl(text.replace("+", "%2B"))}
    known = ("db", "protocol", "allow_plaintext", *_TLS_OPTIONS, *(_SENTINEL_OPTIONS if kind == "sentinel" else ()))
    if unknown := query.keys() - known:
        names = ", ".join(sorted(unknown))
        if "sentinel_password" in query:  # a name may be the rest of the password
            names = "check their spelling, and write & in a password as %26"
        raise _bad(f"has unknown options: {names}. The options are {', '.join(known)}")
    return query


def _flag(query: Mapping[str, str], name: str, *, default: bool) -> bool:
    text = query.get(name, str(default)).lower()
    if text not in ("true", "false"):
        raise _bad(f"needs true or false as {name}")
    return text == "true"


def _tls_options(query: Mapping[str, str], prefix: str, *, has_tls: bool) -> dict[str, str | bool]:
    given = {name: query[prefix + name] for name in _TLS_OPTIONS if prefix + name in query}
    if given and not has_tls:
        fix = "sentinel_tls=true" if prefix else "rediss://, sentinels:// or clusters://"
        raise _bad(f"has TLS options, but TLS is off. Use {fix}")
    if "keyfile" in given and "certfile" not in given:
        raise _bad(f"needs {prefix}certfile with {prefix}keyfile")
    options: dict[str, str | bool] = {f"ssl_{name}": given[name] for name in _TLS_FILES if name in given}
    if "check_hostname" in given:
        options["ssl_check_hostname"] = _flag(query, f"{prefix}check_hostname", default=True)
    if "cert_reqs" in given:
        options["ssl_cert_reqs"] = given["cert_reqs"].lower().removeprefix("cert_")
        if options["ssl_cert_reqs"] not in ("required", "none"):
            raise _bad(f"needs required or none as {prefix}cert_reqs")
    return options


def _check(address: RedisUrl, *, allow_plaintext: bool) -> None:
    if address.kind == "single" and len(address.hosts) > 1:
        raise _bad("has several hosts. Use cluster:// or sentinel://")
    if address.kind == "cluster" and address.db:
        raise _bad("needs database 0 for a cluster")
    is_encrypted = address.tls and (address.kind != "sentinel" or address.sentinel_tls is not None)
    if not (is_encrypted or allow_plaintext or all(_is_loopback(host) for host, _ in address.hosts)):
        raise _bad(
            "would send passwords and jobs to another host unencrypted. Use TLS (rediss://, sentinels://, "
            "clusters://), or add ?allow_plaintext=true to the URL if you trust the network"
        )


def _is_loopback(host: str) -> bool:
    try:
        return ip_address(host).is_loopback
    except ValueError:
        return host == "localhost"


def _hosts(netloc: str, default_port: int) -> list[tuple[str, int]]:
    hosts = []
    for entry in netloc.split(","):
        try:
            parts = urlsplit(f"//{entry}")
            hosts.append((parts.hostname or "localhost", parts.port or default_port))
        except ValueError:
            raise _bad("has a bad host or port") from None  # If the host is missing, the port is the password.
    return hosts


def _bad(message: str) -> BadInput:
    return BadInput([FieldProblem("redis_url", message)])
