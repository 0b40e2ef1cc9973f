"""Find a state in the globals and class attributes of a user's modules, which no client stores.

A changed global alone proves nothing: it may be a cache, a list of losses, or a module that each round overwrites. So
a training that changes one is repeated from the same stored state. If the update is the same, the global is harmless.
"""

from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from types import ModuleType
from typing import Any

from fedjob_client._lifecycle.attributes import Attributes
from fedjob_client._lifecycle.fingerprints import Snapshot
from fedjob_client._lifecycle.pickling import NotStorableError
from fedjob_protocol._codes.errors import shortened
from fedjob_protocol._packages import is_our_module


@dataclass(slots=True)
class WatchedTraining:
    """The globals that a training has changed, and the digest of its update."""

    changed: list[str] = field(default_factory=list)
    digest: str = ""


@contextmanager
def watching_globals(modules: Iterable[ModuleType]) -> Iterator[WatchedTraining]:
    """Yield an object that has the changed globals of the user's modules once the block has ended."""
    own = [module for module in modules if not is_our_module(module.__name__)]
    before = digests_of(own)
    training = WatchedTraining()
    yield training
    training.changed = [name for name, digest in digests_of(own).items() if digest != before.get(name)]


def check_globals(first: WatchedTraining, repeat: Callable[[], WatchedTraining]) -> None:
    """Raise `NotStorableError` if a training depends on the globals that it changes."""
    if not first.changed:
        return
    second = repeat()
    if second.digest == first.digest:
        return
    is_random_with_cache = not second.changed and repeat().digest != second.digest
    if not is_random_with_cache:
        names = shortened(second.changed or first.changed, 5)
        problem = f"a training changes {names}, and gives another update when it is repeated"
        raise NotStorableError(problem, "a restart loses globals and class attributes, so keep these values in self")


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
