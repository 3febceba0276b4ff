"""Actions are tried on the console's furnished installation."""

from tests.console.conftest import app, settings  # noqa: F401
from tests.console.test_twice import installation  # noqa: F401
from tests.control.actions.test_other_queues import root, subjects  # noqa: F401
