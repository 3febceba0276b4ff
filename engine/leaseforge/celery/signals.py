"""Celery's signals of tasks, of calls and of the worker. The others are refused."""

import logging
from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING, Any, NamedTuple

from leaseforge.celery.exceptions import Retry
from leaseforge.celery.unsupported import SIGNALS, refusal, refuse_names

_Receiver = Callable[..., Any]
_logger = logging.getLogger("leaseforge.celery")


class _Connection(NamedTuple):
    receiver: _Receiver
    sender: object
    key: object
    """The `dispatch_uid`, or else the receiver."""

    def matches(self, key: object, sender: object) -> bool:
        """Does not compare tasks with `==`, because that would create them before their application is set up."""
        return self.key == key and (self.sender is sender or (type(sender) is str and self.sender == sender))


class Signal:
    """Calls its receivers in the order in which they were connected. It keeps them alive, whatever `weak` says."""

    def __init__(self) -> None:
        self.receivers: list[_Connection] = []

    def connect(self, receiver: Any = None, *args: Any, **options: Any) -> Any:
        """Adds a receiver, also as a decorator. `sender` is a task, or its name in the signals of a call."""
        if callable(receiver):
            return self._connect(receiver, *args, **options)
        if receiver is not None:
            options["sender"] = receiver
        return partial(self._connect, **options)

    def _connect(
        self,
        receiver: _Receiver,
        sender: object = None,
        weak: bool = True,
        dispatch_uid: object = None,
        retry: bool = False,
    ) -> _Receiver:
        if retry:
            raise refusal("retry=True for a receiver", "repeat the failing call in the receiver")
        key = dispatch_uid or receiver
        if not any(each.matches(key, sender) for each in self.receivers):
            self.receivers = [*self.receivers, _Connection(receiver, sender, key)]  # another thread may be sending
        return receiver

    def disconnect(
        self, receiver: _Receiver | None = None, sender: object = None, weak: object = None, dispatch_uid: object = None
    ) -> bool:
        """Removes a receiver. Returns whether it was connected."""
        before = self.receivers
        self.receivers = [each for each in before if not each.matches(dispatch_uid or receiver, sender)]
        return len(self.receivers) < len(before)

    def has_listeners(self, sender: object = None) -> bool:
        """Returns whether a receiver takes the signals of this sender."""
        return bool(self._find_receivers(sender))

    def send(self, sender: object, **named: Any) -> list[tuple[_Receiver, Any]]:
        """Returns each receiver with its result or its exception. An exception is logged, and not raised."""
        responses = []
        for receiver in self._find_receivers(sender):
            try:
                responses.append((receiver, receiver(signal=self, sender=sender, **named)))
            except Exception as error:
                if not isinstance(error, Retry):  # `Task.retry` has noted it
                    _logger.exception("the signal receiver %r failed", receiver)
                responses.append((receiver, error))
        return responses

    send_robust = send

    def _find_receivers(self, sender: object) -> list[_Receiver]:
        return [each.receiver for each in self.receivers if each.sender is None or each.sender == sender]


before_task_publish = Signal()
after_task_publish = Signal()

task_prerun = Signal()
task_postrun = Signal()
task_success = Signal()
task_retry = Signal()
task_failure = Signal()

setup_logging = Signal()
after_setup_logger = Signal()
after_setup_task_logger = Signal()

celeryd_init = Signal()
worker_init = Signal()
celeryd_after_setup = Signal()
worker_process_init = Signal()
worker_ready = Signal()
worker_shutting_down = Signal()
worker_process_shutdown = Signal()
worker_shutdown = Signal()

if not TYPE_CHECKING:
    __getattr__ = refuse_names(__name__, SIGNALS)
