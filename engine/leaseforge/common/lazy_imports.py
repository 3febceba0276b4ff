"""A `lazy` import leaves a placeholder among the variables of its module. A search for tasks would miss it."""

import gc
import warnings
from types import LazyImportType, ModuleType


def resolve_lazy_imports(module: ModuleType) -> None:
    """Runs each `lazy from X import Y` of a module. `lazy import X` names no task or App, so it stays lazy.

    An import that fails stays lazy too, because it may be optional, unless it is `app`.
    """
    for name, value in list(vars(module).items()):
        if type(value) is LazyImportType and _is_from_import(value):
            try:
                getattr(module, name)
            except Exception as error:
                if name == "app":  # jobs would run without its lifespan and middleware
                    raise
                warnings.warn(f"the lazy import of {module.__name__}.{name} is skipped: {error}", stacklevel=1)


def _is_from_import(placeholder: object) -> bool:
    """`import torch.nn as nn` and `from torch import nn` print alike. Only the second refers to `'torch...'`."""
    return any(type(part) is LazyImportType and "...'" in repr(part) for part in gc.get_referents(placeholder))
