"""Reads the aliases of the TASKS setting that use Leaseforge."""

from collections.abc import Mapping, Sequence
from typing import Any

from django.conf import settings
from django.core.exceptions import ImproperlyConfigured
from django.utils.module_loading import import_string

JOB_OPTIONS = ("max_attempts", "timeout", "retry_delay", "max_retry_delay", "keep_result")
_OPTIONS = ("url", *JOB_OPTIONS, "on_commit", "databases", "eager", "eager_copies_variables")
_BACKEND = "leaseforge.django.Backend"


def check_options(alias: str, options: dict[str, Any]) -> None:
    """Raises ImproperlyConfigured for an unknown option."""
    for name in options:
        if name not in _OPTIONS:
            raise ImproperlyConfigured(f"TASKS[{alias!r}] has no option {name!r}. Use {', '.join(_OPTIONS)}.")
    for name in ("on_commit", "eager_copies_variables"):
        if not isinstance(options.get(name, False), bool):
            raise ImproperlyConfigured(f"TASKS[{alias!r}]: the option {name!r} must be True or False.")
    databases = list_databases(options)
    if "databases" in options and not (
        isinstance(databases, list | tuple) and all(name in list(settings.DATABASES) for name in databases)
    ):
        raise ImproperlyConfigured(f"TASKS[{alias!r}]: the option 'databases' must be a list of keys of DATABASES.")
    if not isinstance(eager := options.get("eager", False), bool) and eager != "raise":
        raise ImproperlyConfigured(f"TASKS[{alias!r}]: the option 'eager' must be True, False or 'raise'.")


def default_options() -> dict[str, Any]:
    """Returns the OPTIONS of the alias `default`, or else of the first one that uses Leaseforge."""
    aliases = _own_aliases()
    if not aliases:
        return {}
    alias = "default" if "default" in aliases else next(iter(aliases))
    options: dict[str, Any] = aliases[alias].get("OPTIONS", {})
    check_options(alias, options)
    return options


def declared_queues() -> list[str]:
    """Returns the QUEUES of all aliases that use Leaseforge."""
    return [queue for params in _own_aliases().values() for queue in params.get("QUEUES", ["default"])]


def list_databases(options: Mapping[str, Any]) -> Sequence[str]:
    """Returns the databases whose transactions the jobs of an alias join."""
    databases: Sequence[str] = options.get("databases", ("default",))
    return databases


def declared_databases() -> list[str]:
    """Returns the databases of all aliases that use Leaseforge."""
    all_options = [default_options(), *(params.get("OPTIONS", {}) for params in _own_aliases().values())]
    return list(dict.fromkeys(name for options in all_options for name in list_databases(options)))


def is_own_backend(alias: str) -> bool:
    """Returns whether this alias uses `leaseforge.django.Backend` or a subclass."""
    path = getattr(settings, "TASKS", {}).get(alias, {}).get("BACKEND", "")
    if path == _BACKEND:
        return True
    try:
        return issubclass(import_string(path), import_string(_BACKEND))
    except ImportError:  # Django reports it when a task uses the alias
        return False


def _own_aliases() -> dict[str, Any]:
    return {alias: params for alias, params in getattr(settings, "TASKS", {}).items() if is_own_backend(alias)}
