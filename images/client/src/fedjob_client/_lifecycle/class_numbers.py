"""Find the numbers of the classes in the data sets that a trainer gives to PyTorch's ``DataLoader``."""

import copy
import operator
import sys
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager, suppress
from contextvars import ContextVar
from functools import cache, wraps
from itertools import islice
from typing import Any, Final, Literal, TypeAlias

from fedjob_client._lifecycle.generators import current_states, set_states
from fedjob_protocol._records.model_signature import MAX_CLASS_NUMBER

Classes: TypeAlias = dict[str, int]
Moment: TypeAlias = Literal["__init__", "__iter__"]
MAX_DEPTH: Final = 10
MAX_DATASETS: Final = 16
"""Data sets that one call keeps in memory: a loop may create a new one for each epoch."""

_WATCHER: Final = ContextVar[tuple[Moment, Callable[[Any], None]] | None]("watcher of loaders", default=None)


class _Collated:
    """Wraps the data set of a loader whose own ``collate_fn`` may change the labels."""

    def __init__(self, dataset: Any) -> None:
        self.dataset = dataset


def _collates_plainly(loader: Any) -> bool:
    return getattr(getattr(loader, "collate_fn", None), "__module__", "").startswith("torch.utils.data")


@contextmanager
def watching_loaders(moment: Moment) -> Iterator[list[Any]]:
    """Collect the data sets of the loaders that this thread creates, or iterates over.

    A loop may create its loader anywhere, and asking the trainer for another one could change its results.
    """
    datasets: list[Any] = []
    noted: set[int] = set()
    last: Any = None

    def note(loader: Any) -> None:
        nonlocal last
        if (dataset := getattr(loader, "dataset", None)) is last:  # a loop may begin its loader anew for each batch
            return
        last = dataset
        if len(datasets) < MAX_DATASETS and id(dataset) not in noted and _numbered(dataset):
            noted.add(id(dataset))
            datasets.append(dataset if _collates_plainly(loader) else _Collated(dataset))

    if loader_class := getattr(sys.modules.get("torch.utils.data"), "DataLoader", None):
        _observe(loader_class)
    token = _WATCHER.set((moment, note))
    try:
        yield datasets
    finally:
        _WATCHER.reset(token)


def as_classes(value: Any) -> Classes | None:
    """Return a ``class_to_idx`` in plain types; ``None`` if it is no mapping of names to numbers."""
    if not isinstance(value, Mapping):
        return None
    with suppress(TypeError):
        classes = {str(name): operator.index(number) for name, number in value.items()}
        return {name: number for name, number in classes.items() if 0 <= number <= MAX_CLASS_NUMBER}  # -1: ignored
    return None


def classes_in(dataset: Any) -> list[tuple[Any, Classes]]:
    """Return the ``class_to_idx`` of each part of a data set, and the numbers that its labels really have."""
    found = ((part.class_to_idx, _transformed(part)) for part in _numbered(dataset))
    return [(declared, classes) for declared, classes in found if classes]


def keeps_labels(dataset: Any) -> bool:
    """Return whether only PyTorch's own wrappers lie above the numbered parts of a data set."""
    if type(dataset).__module__ == "torch.utils.data.dataset":
        return all(keeps_labels(part) for part in _wrapped(dataset) if _numbered(part))
    reader = getattr(type(dataset), "__getitem__", None)
    is_torchvision = [kind.__module__.startswith("torchvision.") for kind in type(dataset).__mro__]
    is_overridden = any(is_torchvision) and not getattr(reader, "__module__", "").startswith("torchvision.")
    return _has_numbering(dataset) and not is_overridden and not any(map(_numbered, _wrapped(dataset)))


def is_of_a_dataset(declared: Any, trainer: Any) -> bool:
    """Return whether a ``class_to_idx`` is the very one of a data set or loader among a trainer's attributes."""
    return any(part.class_to_idx is declared for dataset in _wrapped(trainer) for part in _numbered(dataset))


@cache
def _observe(loader_class: Any) -> None:
    def observed(moment: Moment) -> Callable[..., Any]:
        method = getattr(loader_class, moment)

        @wraps(method)
        def call(loader: Any, *arguments: Any, **named: Any) -> Any:
            result = method(loader, *arguments, **named)
            if (watcher := _WATCHER.get()) and watcher[0] == moment:
                watcher[1](loader)
            return result

        return call

    loader_class.__init__, loader_class.__iter__ = observed("__init__"), observed("__iter__")


def _numbered(dataset: Any) -> list[Any]:
    """Return the outermost data sets with a numbering, below wrappers such as ``Subset`` and ``ConcatDataset``."""
    found, seen, level = [], set[int](), [dataset]
    for _ in range(MAX_DEPTH):
        fresh = {id(item): item for item in level if id(item) not in seen}
        seen.update(fresh)
        level = []
        for item in fresh.values():
            if _has_numbering(item):
                found.append(item)
            else:
                level += _wrapped(item)
    return found


def _has_numbering(item: Any) -> bool:
    try:
        return isinstance(item.class_to_idx, Mapping)
    except Exception:  # noqa: BLE001 - a wrapper's own __getattr__ may raise anything
        return False


def _wrapped(item: Any) -> Iterator[Any]:
    for value in getattr(item, "__dict__", {}).values():
        if not isinstance(value, list | tuple | dict):
            yield from filter(_is_dataset, [value])
        elif any(map(_is_dataset, islice(members := value.values() if isinstance(value, dict) else value, 1))):
            yield from filter(_is_dataset, members)


def _is_dataset(value: Any) -> bool:
    kind = type(value)
    is_iterable = hasattr(kind, "__getitem__") or hasattr(kind, "__iter__")
    return is_iterable and hasattr(value, "__dict__") and not hasattr(kind, "shape") and not isinstance(value, Mapping)


def _transformed(dataset: Any) -> Classes | None:
    """Apply torchvision's ``target_transform``, the usual way to give a folder's classes common numbers."""
    classes, transform = as_classes(dataset.class_to_idx), getattr(dataset, "target_transform", None)
    if not classes or not callable(transform):
        return classes
    states = current_states()
    try:
        transform = copy.deepcopy(transform)
        return as_classes({name: _label(transform(number)) for name, number in classes.items()}) or classes
    except Exception:  # noqa: BLE001 - it may expect another kind of target
        return classes
    finally:
        set_states(states)


def _label(target: Any) -> Any:
    """Return the number of a target, which may be a tensor, a float or one-hot."""
    values = target.reshape(-1).tolist() if hasattr(target, "reshape") else [target]
    value = values[0] if len(values) == 1 else values.index(max(values))
    return int(value) if isinstance(value, float) and value.is_integer() else value
