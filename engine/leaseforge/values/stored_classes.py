"""Names the class of a value, so that another process can find it.

A stored name never causes an import, because any producer can write it.
"""

import sys
from collections.abc import Iterable
from enum import Enum
from pathlib import PurePath
from typing import Self

import msgspec

from leaseforge.values.annotations import Path, is_record, without_type_arguments
from leaseforge.values.payloads import is_lazy_text, to_plain
from leaseforge.values.round_trip import find_record_bases

MAX_PARTS = 16
MAX_PARTS_OF_CLASS = 4
"""The limits for the parts of one value whose classes are stored."""
_MAX_KEY_LENGTH = 64
_MAIN_MODULES = ("__main__", "__mp_main__")
_PLAIN_TYPES = (str, int, float, list, dict, frozendict, msgspec.Raw)
_VALUE_MODULES = ("datetime", "decimal", "uuid")


class StoredClass(msgspec.Struct, omit_defaults=True):
    """The class of a value, or of its part at `path`. `name` has the module, and `bases` have none."""

    name: str
    bases: list[str] = []
    path: list[str | int | None] = []
    argument: str = ""
    """For a generic class: the class that its type variable stands for."""
    constructed: bool = False
    """True for a model that validation would refuse or change, and that `model_construct` restores."""

    @classmethod
    def of(cls, real: type, path: Path = ()) -> Self:
        """Describes a class."""
        real = without_type_arguments(real)
        bases = dict.fromkeys(short_name(base.__name__) for base in find_record_bases(real))
        return cls(name_class(real), [*bases], _shorten_path(path))

    def find_base(self, records: list[type]) -> str:
        """Returns the name of one of its bases in `records`, unless they have the class itself. Otherwise ''."""
        own, names = short_name(self.name), [short_name(each.__name__) for each in records]
        if own in names and (own not in self.bases or self.name in map(name_class, records)):
            return ""
        return next((name for name in self.bases if name in names), "")


def find_storable_class(value: object) -> type | None:
    """Returns the class to restore, or None for a value that arrives as a plain one, such as a Counter."""
    real = type(value)
    if issubclass(real, Enum) or is_record(real):
        return without_type_arguments(real)
    if isinstance(to_plain(value), _PLAIN_TYPES) or is_lazy_text(value):
        return None
    return next((base for base in real.__mro__ if base.__module__ in _VALUE_MODULES or base in (bytes, set)), real)


def name_class(cls: type) -> str:
    """Returns `module:Class`. The main program has the name under which a worker imports it."""
    module = _name_main_module() if cls.__module__ in _MAIN_MODULES else cls.__module__
    return f"{module}:{cls.__qualname__}"


def _shorten_path(path: Path) -> list[str | int | None]:
    """Returns a path for storing. The key of a dictionary can have any length."""
    return [key[:_MAX_KEY_LENGTH] if type(key) is str else key for key in path]


def short_name(name: str) -> str:
    """Returns the name of a class without its module, its outer scopes and its type arguments."""
    return name.partition("[")[0].rpartition(":")[2].rpartition(".")[2]


def find_loaded_class(name: str, bases: Iterable[type] = ()) -> type | None:
    """Returns the class of this name, or None. A class that a function defines is found only below one of `bases`."""
    module, _, path = name.partition(":")
    modules = ("__main__", module) if module == _name_main_module() else (module,)
    found = [cls for each in modules if (cls := _read_class(sys.modules.get(each), path))]
    family = list(bases)
    for base in family:
        subclasses: list[type] = type.__subclasses__(base)
        family += (cls for cls in subclasses if cls not in family)
    related = (cls for cls in (*found, *reversed(family)) if cls in family and name_class(cls) == name)
    return next(related, found[0] if found else None)


def _read_class(scope: object, path: str) -> type | None:
    """Reads dictionaries, because `getattr` would run a lazy import or the `__getattr__` of a module."""
    for name in path.split("."):
        scope = None if scope is None else getattr(scope, "__dict__", {}).get(name)
        if not issubclass(type(scope), type):
            return None
    return scope if isinstance(scope, type) else None


def _name_main_module() -> str:
    main = vars(sys.modules["__main__"])
    if spec := main.get("__spec__"):
        return str(spec.name)
    return PurePath(main.get("__file__") or "__main__").stem
