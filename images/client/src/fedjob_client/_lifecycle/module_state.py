"""Digests of the globals and class attributes in a trainer's own modules, which all its instances share."""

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
    values = {name: value for name, value in values.items() if not name.endswith(("__", "._abc_impl"))}
    snapshot = Snapshot(Attributes(values=values, named={}), lambda _name, _position, _item: False)
    return {name: snapshot.digest(name) for name in values}
