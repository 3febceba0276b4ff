"""The type of a clock. It has its own file, because every floor of the worker imports it."""

from collections.abc import Callable

Clock = Callable[[], float]
"""Returns monotonic time in seconds. Tests pass one that they move by hand."""
