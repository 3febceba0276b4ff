"""A `lazy` import leaves a placeholder among the variables of its module. A search for tasks would miss it."""

import warnings
from types import LazyImportType, ModuleType


def resolve_lazy_imports(module: ModuleType) -> None:
    """Runs the lazy imports of a module. One that fails stays lazy, because it may be optional, unless it is `app`."""
    for name, value in list(vars(module).items()):
        if type(value) is LazyImportType:
            try:
                getattr(module, name)
            except Exception as error:
                if name == "app":  # jobs would run without its lifespan and middleware
                    raise
                warnings.warn(f"the lazy import of {module.__name__}.{name} is skipped: {error}", stacklevel=1)
