"""A `lazy` import leaves a placeholder among the variables of its module. A search for tasks would miss it."""

from types import LazyImportType, ModuleType


def resolve_lazy_imports(module: ModuleType) -> None:
    """Runs the lazy imports of a module. Skips those of a package that is not installed, because it may be optional."""
    for name, value in list(vars(module).items()):
        if type(value) is LazyImportType:
            try:
                getattr(module, name)
            except ModuleNotFoundError as error:
                if f"'{error.name}" not in repr(value):  # only its text names the imported module
                    raise
