"""Keeps the tests of destinations on this machine."""

from tests.api.alerts.conftest import hosts  # noqa: F401 (blocks name resolution and outside connections)
