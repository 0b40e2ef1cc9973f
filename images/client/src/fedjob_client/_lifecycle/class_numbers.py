"""Find the numbers of the classes in the data sets that a trainer gives to PyTorch's ``DataLoader``.

torchvision's ``ImageFolder`` numbers the folders that it finds. A site with ``cat`` and ``dog`` calls a dog 1, and a
site with ``dog`` and ``fox`` calls it 0, so their average would be wrong without any error. The client therefore
watches the loaders of each step, and reads the *numbering* of their data sets: the attribute ``class_to_idx``, also
below wrappers such as ``Subset``. The job compares the numberings of its clients.
"""

import copy
import operator
import sys
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager, suppress
from contextvars import ContextVar
from functools import cache, wraps
from typing import Any, Final, Literal, TypeAlias

from fedjob_client._lifecycle.generators import current_states, set_states
from fedjob_protocol._records.model_signature import MAX_CLASS_NUMBER

Classes: TypeAlias = dict[str, int]
Moment: TypeAlias = Literal["__init__", "__iter__"]
"""The method of ``DataLoader`` that is watched: its creation, or the start of a loop over it."""
MAX_DEPTH: Final = 10
"""The most levels of wrappers that are searched."""
MAX_DATASETS: Final = 16
"""The most data sets that one call keeps in memory: a loop may create a new one for each epoch."""

_WATCHER: Final = ContextVar[Mapping[Moment, Callable[[Any], None]]]("watcher of loaders")


@contextmanager
def watching_loaders(moment: Moment) -> Iterator[list[Any]]:
    """Collect the data sets of the loaders that this thread creates, or iterates over.

    A loop may create its loader anywhere, and asking the trainer for another one could change its results.
    """
    datasets: list[Any] = []
    last: Any = None

    def note(loader: Any) -> None:
        nonlocal last
        dataset = getattr(loader, "dataset", None)
        if dataset is last:  # a loop may begin its loader anew for each batch
            return
        last = dataset
        if len(datasets) < MAX_DATASETS and id(dataset) not in map(id, datasets) and _numbered_parts(dataset):
            datasets.append(dataset)

    loader_class = getattr(sys.modules.get("torch.utils.data"), "DataLoader", None)  # without importing PyTorch
    if loader_class:
        _observe(loader_class)
    token = _WATCHER.set({moment: note})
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
        # A number such as -1 marks a class that the loss ignores.
        return {name: number for name, number in classes.items() if 0 <= number <= MAX_CLASS_NUMBER}
    return None


def classes_in(dataset: Any) -> list[tuple[Any, Classes]]:
    """Return the ``class_to_idx`` of each part of a data set, and the numbers that its labels really have."""
    return [(part.class_to_idx, actual) for part in _numbered_parts(dataset) if (actual := _transformed(part))]


def is_of_a_dataset(declared: Any, trainer: Any) -> bool:
    """Return whether a ``class_to_idx`` is the very one of a data set or loader among a trainer's attributes."""
    return any(part.class_to_idx is declared for dataset in _wrapped(trainer) for part in _numbered_parts(dataset))


@cache
def _observe(loader_class: Any) -> None:
    """Patch ``DataLoader`` once, so that it reports to the watcher of the current thread."""

    def observed(moment: Moment) -> Callable[..., Any]:
        method = getattr(loader_class, moment)

        @wraps(method)
        def call(loader: Any, *arguments: Any, **named: Any) -> Any:
            result = method(loader, *arguments, **named)
            if note := _WATCHER.get({}).get(moment):
                note(loader)
            return result

        return call

    loader_class.__init__ = observed("__init__")
    loader_class.__iter__ = observed("__iter__")


def _numbered_parts(dataset: Any) -> list[Any]:
    """Return the outermost data sets with a numbering, below wrappers such as ``Subset`` and ``ConcatDataset``."""
    numbered = []
    seen = set[int]()
    level = [dataset]
    for _ in range(MAX_DEPTH):
        unseen = {id(item): item for item in level if id(item) not in seen}
        seen.update(unseen)
        level = []
        for item in unseen.values():
            if _has_numbering(item):
                numbered.append(item)
            else:
                level += _wrapped(item)
    return numbered


def _has_numbering(item: Any) -> bool:
    try:
        return isinstance(item.class_to_idx, Mapping)
    except Exception:  # noqa: BLE001 - a wrapper's own __getattr__ may raise anything
        return False


def _wrapped(item: Any) -> Iterator[Any]:
    """Yield the data sets among an object's attributes, also those in a list, tuple or dict."""
    for value in getattr(item, "__dict__", {}).values():
        if isinstance(value, list | tuple | dict):
            members = value.values() if isinstance(value, dict) else value
            first = next(iter(members), None)
            if _is_dataset(first):  # a long list of file names is not searched
                yield from filter(_is_dataset, members)
        elif _is_dataset(value):
            yield value


def _is_dataset(value: Any) -> bool:
    """Guess whether a value is a data set or a loader: an iterable with attributes, but no array or mapping."""
    kind = type(value)
    is_iterable = hasattr(kind, "__getitem__") or hasattr(kind, "__iter__")
    if not is_iterable or not hasattr(value, "__dict__"):
        return False
    is_array = hasattr(kind, "shape")
    return not is_array and not isinstance(value, Mapping)


def _transformed(dataset: Any) -> Classes | None:
    """Apply torchvision's ``target_transform``, the usual way to give a folder's classes common numbers."""
    classes = as_classes(dataset.class_to_idx)
    transform = getattr(dataset, "target_transform", None)
    if not classes or not callable(transform):
        return classes
    states = current_states()  # of the global random generators: our calls must not change the training's numbers
    try:
        transform = copy.deepcopy(transform)
        labels = {name: _label(transform(number)) for name, number in classes.items()}
        return as_classes(labels) or classes
    except Exception:  # noqa: BLE001 - it may expect another kind of target
        return classes
    finally:
        set_states(states)


def _label(target: Any) -> Any:
    """Return the number of a target, which may be a tensor, a float or one-hot."""
    values = target.reshape(-1).tolist() if hasattr(target, "reshape") else [target]
    is_one_hot = len(values) != 1
    value = values.index(max(values)) if is_one_hot else values[0]
    if isinstance(value, float) and value.is_integer():
        return int(value)
    return value
