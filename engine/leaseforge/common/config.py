"""Reads settings from environment variables into dataclasses.

    @dataclass(frozen=True, slots=True)
    class WorkerSettings:
        concurrency: int = setting("LEASEFORGE_WORKER_CONCURRENCY", default=16, parse=whole_number(1, 1000), help="...")

    read_settings(WorkerSettings, os.environ)

`read_settings` checks all variables before it raises, so that one start shows all mistakes.
"""

import dataclasses
from collections.abc import Callable, Mapping
from dataclasses import MISSING, dataclass, field
from pathlib import Path
from typing import Any, Literal

from leaseforge.common.errors import BadInput, FieldProblem, SettingsError
from leaseforge.common.redis_url import Secret, parse_redis_url
from leaseforge.common.sockets import find_all_interfaces
from leaseforge.common.times import parse_duration
from leaseforge.common.typed_text import decode_text, unquote

EagerMode = bool | Literal["raise"]
MAX_FILE_BYTES = 1024 * 1024
_TRUE = frozenset({"1", "true", "yes", "on"})
_FALSE = frozenset({"0", "false", "no", "off"})


@dataclass(frozen=True, slots=True)
class Setting:
    """A setting: its environment variable, the parser of its value, and a description."""

    env: str
    parse: Callable[[str], Any]
    help: str
    secret: bool
    verbatim: bool = False


def setting(
    env: str,
    *,
    default: Any = MISSING,
    parse: Callable[[str], Any] = str,
    help: str,
    secret: bool = False,
    verbatim: bool = False,
) -> Any:
    """Declares a dataclass field that is read from the environment variable `env`.

    `parse` raises ValueError with the rule that the value breaks. A setting without a default is required. A secret
    does not appear in the repr, and can also be read from the file that the variable `env`_FILE names.
    `parse` gets the value without spaces and quotes around it, unless `verbatim` is set.
    """
    return field(default=default, repr=not secret, metadata={"setting": Setting(env, parse, help, secret, verbatim)})


def settings_group[S](cls: type[S], *, default: S) -> S:
    """Declares a dataclass field that holds another settings class."""
    declared: S = field(default=default, metadata={"group": cls})
    return declared


def declared_settings(cls: type[Any]) -> dict[str, Setting]:
    """Returns the settings of a dataclass by field name, without its groups."""
    return {f.name: f.metadata["setting"] for f in dataclasses.fields(cls) if "setting" in f.metadata}


def read_settings[S](cls: type[S], environ: Mapping[str, str]) -> S:
    """Reads a settings class from the environment. Raises SettingsError with all invalid variables."""
    problems: list[FieldProblem] = []
    values: dict[str, Any] = {}
    for name, declared in declared_settings(cls).items():
        try:
            text = _read_text(declared, environ)
            if text is not None:
                values[name] = declared.parse(text if declared.verbatim else unquote(text))
            elif _is_required(cls, name):
                problems.append(FieldProblem(declared.env, f"is required: {declared.help}"))
        except BadInput as error:
            problems += [FieldProblem(declared.env, problem.message) for problem in error.problems]
        except (ValueError, OSError) as error:
            problems.append(FieldProblem(declared.env, str(error)))
    for group in dataclasses.fields(cls):  # type: ignore[arg-type]  # always a dataclass
        if "group" in group.metadata:
            try:
                values[group.name] = read_settings(group.metadata["group"], environ)
            except SettingsError as error:
                problems += error.problems
    if problems:
        raise SettingsError(problems)
    return cls(**values)


def whole_number(low: int, high: int) -> Callable[[str], int]:
    """Returns a parser for a whole number from `low` to `high`."""

    def parse(text: str) -> int:
        if not text.strip().removeprefix("-").isdecimal() or not low <= int(text) <= high:
            raise ValueError(f"must be a whole number from {low:,} to {high:,}")
        return int(text)

    return parse


def seconds(low: float, high: float) -> Callable[[str], float]:
    """Returns a parser for a duration such as 30, 90s or 15 min. The value is in seconds."""

    def parse(text: str) -> float:
        try:
            return parse_duration(text, low=low, high=high)
        except BadInput as error:
            raise ValueError(error.problems[0].message) from None

    return parse


def boolean(text: str) -> bool:
    """Parses true, yes, on, 1 or false, no, off, 0."""
    word = text.strip().lower()
    if word not in _TRUE | _FALSE:
        raise ValueError("must be true or false")
    return word in _TRUE


def one_of(*words: str) -> Callable[[str], str]:
    """Returns a parser for one of the given words."""

    def parse(text: str) -> str:
        word = text.strip().lower()
        if word not in words:
            raise ValueError(f"must be one of {', '.join(words)}")
        return word

    return parse


def redis_url(text: str) -> str:
    """Checks the URL of a Redis server, Sentinel or Cluster."""
    parse_redis_url(text)
    return Secret(text)


def host_and_port(text: str) -> tuple[str, int]:
    """Parses host:port, :port (all interfaces) or [IPv6]:port."""
    host, _, port = text.rpartition(":")
    if not port.isdecimal() or int(port) > 65_535:
        raise ValueError("must be host:port, such as 127.0.0.1:8080")
    return host.strip("[]") or find_all_interfaces(), int(port)


def _read_text(declared: Setting, environ: Mapping[str, str]) -> str | None:
    """Returns the value of the variable or, for a secret, of the file that the `_FILE` variable names."""
    text = environ.get(declared.env)
    if text is not None and not unquote(text):
        text = None
    file = unquote(environ.get(f"{declared.env}_FILE", "")) if declared.secret else ""
    if text and file:
        raise ValueError(f"is set twice: remove it or {declared.env}_FILE")
    return _read_file(Path(file)) if file else text


def _read_file(path: Path) -> str:
    with path.open("rb") as file:
        content = file.read(MAX_FILE_BYTES + 1)
    if len(content) > MAX_FILE_BYTES:
        raise ValueError(f"the file {path} is larger than 1 MiB")
    try:
        return decode_text(content).replace("\r\n", "\n").replace("\r", "\n").strip()
    except ValueError as error:
        raise ValueError(f"the file {path} {error}") from None


def _is_required(cls: type[Any], name: str) -> bool:
    [declared] = [f for f in dataclasses.fields(cls) if f.name == name]
    return declared.default is MISSING and declared.default_factory is MISSING


def redis_url_setting() -> Any:
    """Declares the URL of Redis, for settings classes of processes."""
    return setting(
        "LEASEFORGE_REDIS_URL",
        default="redis://127.0.0.1:6379/0",
        parse=redis_url,
        secret=True,
        help="redis://, rediss://, unix://, sentinel(s):// or cluster(s):// URL of the server",
    )


@dataclass(frozen=True, slots=True)
class EngineSettings:
    """Settings of the connection to Redis."""

    redis_url: str = redis_url_setting()


def _eager_mode(text: str) -> EagerMode:
    try:
        return "raise" if text.strip().lower() == "raise" else boolean(text)
    except ValueError:
        raise ValueError("must be true, false or raise") from None


@dataclass(frozen=True, slots=True)
class EagerSettings:
    """The settings of eager mode, for programs that enqueue."""

    eager: EagerMode = setting(  # noqa: RUF009 -- the value is immutable
        "LEASEFORGE_EAGER", default=False, parse=_eager_mode, help="run each job in the program that enqueues it"
    )
    copies_variables: bool = setting(
        "LEASEFORGE_EAGER_COPIES_VARIABLES",
        default=False,
        parse=boolean,
        help="eager tasks see the caller's context variables",
    )
