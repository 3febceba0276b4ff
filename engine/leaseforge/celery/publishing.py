"""Describes a call as Celery's message, for the receivers of `before_task_publish` and `after_task_publish`."""

import uuid
from collections.abc import Callable, Mapping, Sequence
from datetime import UTC, datetime, timedelta
from typing import Any

from leaseforge.celery import signals
from leaseforge.celery.options import ADDED_KWARGS, to_time


def has_receivers(name: str) -> bool:
    """Returns whether the calls of this task must be announced."""
    before, after = signals.before_task_publish, signals.after_task_publish
    return bool(before.receivers or after.receivers) and (before.has_listeners(name) or after.has_listeners(name))


class Message:
    """One call. It has the same id as its job, so `options` gets a `task_id`."""

    def __init__(
        self, name: str, args: Sequence[Any], kwargs: Mapping[str, Any], options: dict[str, Any], *, retries: int = 0
    ) -> None:
        task_id = options["task_id"] = options.get("task_id") or options.get("id") or str(uuid.uuid4())
        countdown, expires = options.get("countdown"), options.get("expires")
        eta = datetime.now(UTC) + timedelta(seconds=countdown) if countdown else options.get("eta")
        self._name, self._options = name, options
        self._standard = {
            "lang": "py",
            "task": name,
            "id": str(task_id),
            "retries": retries,
            "eta": to_time(eta).isoformat() if eta else None,
            "expires": None if expires is None else to_time(expires).isoformat(),
            "timelimit": [options.get("time_limit"), options.get("soft_time_limit")],
            "root_id": options.get("root_id") or str(task_id),
            "parent_id": options.get("parent_id"),
            "group": options.get("group_id"),
            "group_index": options.get("group_index"),
            "ignore_result": bool(options.get("ignore_result")),
            "argsrepr": repr(args),
            "kwargsrepr": repr(kwargs),
            "shadow": None,
            "origin": None,
        }
        self._fields: dict[str, Any] = {
            "headers": self._standard | dict(options.get("headers") or {}),
            "body": (args, dict(kwargs), dict.fromkeys(("callbacks", "errbacks", "chain", "chord"))),
            "exchange": "",
        }

    def send_before(self, queue: str, takes_keyword: Callable[[str], bool] = lambda _name: True) -> dict[str, Any]:
        """Returns the keyword arguments, with the changes of the receivers.

        The options get the headers that they add, and the added keywords that the task does not take.
        """
        _, kwargs, _ = self._fields["body"]
        passed = set(kwargs)
        self._fields["routing_key"] = queue
        properties = {"correlation_id": self._standard["id"], "priority": self._options.get("priority")}
        signals.before_task_publish.send(
            self._name, **self._fields, properties=properties, declare=[], retry_policy=None
        )
        given = self._options.get("headers") or {}
        headers = {
            name: value
            for name, value in self._fields["headers"].items()
            if name in given or name not in self._standard
        }
        self._options["headers"] = headers or None
        added = {name: value for name, value in kwargs.items() if name not in passed and not takes_keyword(name)}
        self._options[ADDED_KWARGS] = added or None
        return {name: value for name, value in kwargs.items() if name not in added}

    def send_after(self) -> None:
        """Tells the receivers that the call is made."""
        signals.after_task_publish.send(self._name, **self._fields)
