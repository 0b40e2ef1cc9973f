"""Hash the globals and class attributes of a user's modules, to see whether a training changes them.

All trainers of a process share these values, and no client stores them. ``fedjob try`` and ``training.localBaseline``
compare the digests before and after a training, and name the variables that differ.
"""

from collections.abc import Iterable
from types import ModuleType
from typing import Any

from fedjob_client._lifecycle.attributes import Attributes
from fedjob_client._lifecycle.fingerprints import Snapshot


def digests_of(modules: Iterable[ModuleType]) -> dict[str, object]:
    """Return a digest for each global and class attribute, by its full name."""
    values: dict[str, Any] = {}
    for module in modules:
        for name, value in vars(module).items():
            values[f"{module.__name__}.{name}"] = value
            if isinstance(value, type) and value.__module__ == module.__name__:
                values |= {f"{module.__name__}.{name}.{key}": item for key, item in vars(value).items()}
    # Leave out Python's own bookkeeping: names such as __builtins__, and the caches of abstract classes.
    values = {name: value for name, value in values.items() if not name.endswith(("__", "._abc_impl"))}
    snapshot = Snapshot(Attributes(values=values, named={}), is_shared=lambda _name, _position, _item: False)
    return snapshot.digests()
