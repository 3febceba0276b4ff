"""Reads the Postgres URLs that providers and frameworks hand out. No message contains a password."""

import re
import ssl
from pathlib import Path
from typing import Any
from urllib.parse import parse_qsl, urlencode, urlsplit

from leaseforge.common.redaction import redacted_text
from leaseforge.common.typed_text import unquote
from leaseforge.model.errors import JournalUnavailable

URL_HELP = "use postgresql://user:password@host:5432/database, and encode special characters of the password: / is %2F"
_PREFIX = re.compile(r"psql\s+|[A-Z_]+=")
_SCHEME = re.compile(r"(?:jdbc:)?postgres(?:ql)?(?:\+\w+)?://", re.IGNORECASE)
_IGNORED = frozenset(
    {
        *("keepalives", "keepalives_idle", "keepalives_interval", "keepalives_count", "fallback_application_name"),
        *("sslsni", "sslcompression", "load_balance_hosts", "gssencmode", "channel_binding"),
        *("pgbouncer", "schema", "connection_limit", "pool_timeout", "statement_cache_size", "supa"),
    }
)
"""Options of libpq, Prisma and Supabase. asyncpg would send them to Postgres as settings."""
_VERIFYING = ("verify-ca", "verify-full")


def postgres_url(text: str) -> str:
    """Returns a pasted URL without quotes, `psql` or the name of a driver. Raises ValueError."""
    text = unquote(text)
    if prefix := _PREFIX.match(text):
        text = unquote(text[prefix.end() :])
    scheme = _SCHEME.match(text)
    if not scheme:
        raise ValueError("must be a URL such as postgresql://user:password@host:5432/database")
    if re.search(r":[\[<][\w -]*password[\]>]@", text, re.IGNORECASE):
        raise ValueError("has a placeholder in brackets: replace it with the password")
    url = text if scheme[0] in ("postgres://", "postgresql://") else f"postgresql://{text[scheme.end() :]}"
    try:
        address = urlsplit(url).netloc
    except ValueError:
        raise ValueError(f"is not valid: {URL_HELP}") from None
    # asyncpg would take all after the first @ for the host.
    return url.replace("@", "%40", max(0, address.count("@") - 1))


def connect_arguments(dsn: str) -> dict[str, Any]:
    """Returns the arguments of `asyncpg.connect` for a URL. Raises JournalUnavailable or ValueError."""
    address, _, query = postgres_url(dsn).partition("?")
    options = dict(parse_qsl(query.partition("#")[0], strict_parsing=bool(query)))
    arguments: dict[str, Any] = {}
    if (timeout_s := float(options.pop("connect_timeout", 0))) > 0:
        arguments["timeout"] = timeout_s
    if options.get("gssencmode") == "require":
        raise JournalUnavailable("Leaseforge cannot encrypt with GSSAPI: replace gssencmode with sslmode=verify-full")
    _translate_tls(options)
    if options.get("sslrootcert") == "system":
        options["sslmode"] = "verify-full"
        if ca_file := ssl.get_default_verify_paths().cafile:
            options["sslrootcert"] = ca_file
        else:
            del options["sslrootcert"]
            arguments["ssl"] = True
    for name in ("sslrootcert", "sslcert", "sslkey"):
        if options.get("sslmode") in ("require", *_VERIFYING) and name in options and not Path(options[name]).exists():
            path = redacted_text(options[name])  # after a wrong separator, it includes the next options
            raise JournalUnavailable(f"The file {path} does not exist: correct {name} in the URL of Postgres")
    query = urlencode({name: value for name, value in options.items() if name not in _IGNORED})
    return arguments | {"dsn": f"{address}?{query}" if query else address}


def _translate_tls(options: dict[str, str]) -> None:
    """Replaces other ways to ask for TLS with `sslmode` and `sslrootcert`. No replacement protects less."""
    if (flag := options.pop("ssl", None)) is not None:
        modes = {"true": "verify-full", "1": "verify-full", "false": "disable", "0": "disable"}
        if options.setdefault("sslmode", modes.get(flag.lower(), flag)) in _VERIFYING:
            options.setdefault("sslrootcert", "system")
    if options.get("sslmode") == "no-verify":
        options["sslmode"] = "require"
    if options.get("channel_binding") == "require" and options.get("sslmode") not in _VERIFYING:
        # asyncpg has no channel binding. A verified certificate stops the same attack.
        options["sslmode"] = "verify-full"
        options.setdefault("sslrootcert", "system")
