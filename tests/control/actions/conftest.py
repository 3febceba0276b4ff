"""Actions are tried on the console's furnished installation."""

from tests.console.conftest import app, settings  # noqa: F401
from tests.console.test_twice import _no_incidents_or_alerts_by_the_clock, installation  # noqa: F401
