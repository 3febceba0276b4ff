"""Keeps an account from pushing the entries of others out of the audit trail."""

from collections import Counter
from collections.abc import Callable

BURST = 50
_INTERVAL_S = 300


class Quota:
    """Limits the actions of one kind that a server stores per account: 50 at once, then one every 5 minutes."""

    def __init__(self, clock: Callable[[], float]) -> None:
        self._clock = clock
        self._used_until: dict[str, float] = {}
        self.unwritten: Counter[str] = Counter()
        """Actions of each account that were over the limit, since its last stored one."""

    def has_room(self, account: str) -> bool:
        """Returns whether another action of this account may be stored."""
        now = self._clock()
        return self._used_until.get(account, now) <= now + (BURST - 1) * _INTERVAL_S

    def take(self, account: str) -> None:
        """Counts a stored action."""
        now = self._clock()
        self._used_until[account] = max(self._used_until.get(account, now), now) + _INTERVAL_S

    def give_back(self, account: str) -> None:
        """Undoes `take`."""
        self._used_until[account] -= _INTERVAL_S
