"""The names of the first release (c396510e). `names` has the old classes and functions, `search` the old filters.

`leaseforge.model.compat` converts old arguments and settings.
"""

import importlib
from typing import Any

from leaseforge.model.compat import warn

_NAMES = {
    "leaseforge": {
        "Answer": ("leaseforge.model.jobs:ResultCode", "JobRef.created, or the bool that an action returns"),
        "Backoff": ("leaseforge.compat.names:Backoff", "retry_delay and max_retry_delay"),
        "Enqueued": ("leaseforge.compat.names:Enqueued", "JobRef"),
        "InvalidTransition": ("leaseforge.model.errors:InvalidTransition", "the bool that an action returns"),
        "Options": ("leaseforge.compat.names:Options", "the options of enqueue"),
        "Registry": ("leaseforge.compat.names:Registry", "a list of tasks and an App"),
        "new_job": ("leaseforge.compat.names:new_job", "named_job, with durations in seconds"),
    },
    "leaseforge.testing": {
        "Trial": ("leaseforge.testing:TaskResult", "TaskResult"),
        "TrialFailed": ("leaseforge.testing:TaskNotCompleted", "TaskNotCompleted"),
    },
}


def find_old_name(module: str, name: str) -> Any:
    """The `__getattr__` of a module for its old names. Raises AttributeError."""
    if name not in _NAMES[module]:
        raise AttributeError(f"module {module!r} has no attribute {name!r}")
    path, new = _NAMES[module][name]
    warn(f"{module}.{name}", new)
    home, _, attribute = path.partition(":")
    return getattr(importlib.import_module(home), attribute)
