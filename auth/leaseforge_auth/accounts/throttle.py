"""Login throttle: failed attempts delay further ones.

It has three counters: per account and address, per address, and per account. The last one ignores addresses from which
the account logged in during the last 30 days, so an attacker elsewhere cannot lock out the owner.
"""

from dataclasses import dataclass
from math import ceil

from leaseforge.model.states import ResultCode
from leaseforge.store.async_store import Store
from leaseforge.store.call import Arg, Call, read_result_code
from leaseforge_auth import keys
from leaseforge_auth.errors import TooManyAttempts
from leaseforge_auth.scripts import script_call


@dataclass(frozen=True, slots=True)
class AttemptRate:
    """Number of free attempts per counter, and the delay after them, which doubles up to `cap_ms`."""

    free_for_account: int = 5
    free_for_address: int = 30
    free_from_new_addresses: int = 20
    base_ms: int = 1_000
    cap_ms: int = 60_000
    forget_ms: int = 15 * 60_000
    known_ms: int = 30 * 86_400_000


class LoginThrottle:
    """Counts login attempts in Redis, shared by all server processes. It delays callers but never locks them out."""

    def __init__(self, store: Store, rate: AttemptRate | None = None) -> None:
        self._store = store
        self._rate = rate or AttemptRate()

    async def charge(self, username: str, address: str) -> None:
        """Counts an attempt before the password is checked. Raises TooManyAttempts while the caller has to wait."""
        wait_ms = await self._store.run(self._attempt(username, address))
        if wait_ms > 0:
            raise TooManyAttempts(ceil(wait_ms / 1000))

    async def succeeded(self, username: str, address: str, *, is_account: bool = True) -> None:
        """Resets the counter of this account and address, and remembers the address as known.

        With `is_account=False` the address is not remembered, because `username` does not name an account.
        """
        args: tuple[tuple[str, Arg], ...] = (("known_ms", self._rate.known_ms if is_account else 0),)
        call: Call[ResultCode] = script_call(
            "login_success", args, read_result_code, **_counter_keys(username, address)
        )
        await self._store.run(call)

    def _attempt(self, username: str, address: str) -> Call[int]:
        rate = self._rate
        args: tuple[tuple[str, Arg], ...] = (
            ("pair_free", rate.free_for_account),
            ("address_free", rate.free_for_address),
            ("account_free", rate.free_from_new_addresses),
            ("base_ms", rate.base_ms),
            ("cap_ms", rate.cap_ms),
            ("forget_ms", rate.forget_ms),
        )
        return script_call("login_attempt", args, int, **_counter_keys(username, address))


def _counter_keys(username: str, address: str) -> dict[str, str]:
    return {
        "pair": keys.attempts(username, address),
        "address": keys.attempts(address),
        "account": keys.attempts(username, "any address"),
        "known": keys.attempts(username, address, "known"),
    }
