"""Programs of c396510e use spellings that later releases only accept."""

import warnings

import pytest

from leaseforge.model import compat


@pytest.fixture(autouse=True)
def warned():
    """The warnings of the test. A process warns only once for each spelling, so each test starts afresh."""
    compat.warned.clear()
    with warnings.catch_warnings(record=True) as caught:
        warnings.filterwarnings("always", message=".* is an old spelling")
        yield caught
