"""A reserved place among a limited number, such as one of the streams an account may open."""

import weakref
from collections.abc import Callable


class Reservation:
    """Calls `release` once: when the `with` block ends, or when the object is dropped before it was entered.

    A client may disconnect before its response starts. Then nobody enters the block.
    """

    def __init__(self, release: Callable[[], None]) -> None:
        self._release = weakref.finalize(self, release)
        self._release.atexit = False

    def __enter__(self) -> None:
        """Keeps the place until the block ends."""

    def __exit__(self, *_: object) -> None:
        self._release()
