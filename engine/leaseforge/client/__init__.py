"""Clients that enqueue and manage jobs (docs/guides/client.md).

The logic of each method is written once, as a plan in `plans.py` or `results.py`. `Client` and `AsyncClient` only run
the plans. Both spell out every method, so that editors, type checkers, `help()` and mocks see real signatures.
Add a new method to both: `tests/engine/client/test_signatures.py` compares them.
"""

from leaseforge.client.async_client import AsyncClient
from leaseforge.client.sync_client import Client

__all__ = ["AsyncClient", "Client"]
