"""Seed the random generators that libraries keep for themselves, which the global seeds do not reach.

Each random transform of MONAI draws from its attribute ``R``. A ``Compose`` seeds itself and its transforms when it is
created: with the number of ``set_determinism``, or else from the operating system. A transform that was never seeded
uses one generator of its base class. Some data sets have an ``R`` too, and count as transforms here.

A user may seed two transforms alike, so that an image and its mask get the same crop. So a new state always follows
from an earlier one, and equal generators stay equal.

A script calls `prepare_libraries` once, and `seed_libraries` for each step. The calls of a trainer that is a class run
within `using`. Nothing here imports a library.
"""

import copy
import gc
import hashlib
import secrets
import sys
import weakref
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from functools import cache, wraps
from types import FrameType, FunctionType, ModuleType
from typing import Any, Final

import numpy as np

from fedjob_client.randomness import _after_import, _ImportWatcher, _with_subclasses

_SEED_READERS: Final = ("monai.transforms.compose", "monai.data.dataset", "monai.data.image_dataset")
"""The modules whose constructors seed from ``get_seed``. For users that function stays, since they may split by it."""
_ORIGIN: Final = "_fedjob_origin"
"""The attribute of a script's transform that has its `_mark` from before its first step."""


class _Provisional(int):
    """The number of ``set_determinism``, for a pipeline that `Seeding.settle` may still seed anew."""


@dataclass(slots=True, kw_only=True)
class Seeding:
    """The source of seeds for the transforms that one stretch of a user's code creates."""

    key: bytes
    varies: bool = False
    """The number of ``set_determinism`` is mixed with the key, since each round would otherwise draw the same."""
    varies_workers: bool = False
    """So are the generators that a loader's workers copy, which never advance in this process."""
    owner: Any = None
    """A trainer whose attributes are stored. A pipeline that it keeps continues its numbers, so it need not vary."""
    seeds_given: int = 0
    seeded: list[weakref.ref[Any]] = field(default_factory=list)
    """The transforms that were seeded, by anyone, in the order of their first time."""
    _noted: dict[int, weakref.ref[Any]] = field(default_factory=dict)
    _provisional: dict[int, tuple[weakref.ref[Any], int]] = field(default_factory=dict)
    _owned_before: dict[int, Any] | None = None

    def seed_for(self, chosen: int | None) -> int:
        """Return the seed of a new pipeline, given the number of ``set_determinism``."""
        if chosen is None:
            self.seeds_given += 1
            return int(_words(self.key, f"new {self.seeds_given}")[0])
        if not self.varies:
            return chosen
        if self.owner is None:
            return self._varied(chosen)
        if self._owned_before is None:
            self._owned_before = _transforms_within(self.owner)
        return _Provisional(chosen)

    def settle(self) -> None:
        """Before their first use, vary the new pipelines that the `owner` has not kept, or that replace others."""
        if not self._provisional:
            return
        waiting, self._provisional = self._provisional, {}
        owned = _transforms_within(self.owner)
        has_replaced = any(key not in owned for key in self._owned_before or ())
        for key, (reference, chosen) in waiting.items():
            if (pipeline := reference()) is not None and (has_replaced or key not in owned):
                pipeline.set_random_state(seed=self._varied(chosen))

    def _varied(self, chosen: int) -> int:
        return int(_words(self.key, f"chosen {chosen}")[0])

    def has_seeded(self, transform: Any) -> bool:
        """Return whether a transform is among the `seeded`."""
        reference = self._noted.get(id(transform))
        return reference is not None and reference() is transform

    def note(self, transform: Any, seed: Any) -> None:
        """Add a transform to the `seeded`."""
        self._provisional.pop(id(transform), None)
        if isinstance(seed, _Provisional):
            self._provisional[id(transform)] = (weakref.ref(transform), int(seed))
        if not self.has_seeded(transform):
            self._noted[id(transform)] = weakref.ref(transform)
            self.seeded.append(weakref.ref(transform))


_seeding: Seeding | None = None
"""The seeding in force. Without one, the libraries behave as they do without fedjob."""


def prepare_libraries(seed: int | None) -> None:
    """Before a script starts, let the generators that it does not seed follow from a seed; ``None`` means secret."""
    _watch_imports()
    _activate(Seeding(key=_key(seed)))


def seed_libraries(seed: int | None) -> None:
    """Seed each live transform, and those that are created from here on; ``None`` means secret.

    The result does not depend on the steps that the process has run before. Persistent workers of loaders have
    generators of their own, so the next pass over such a loader starts new workers.
    """
    key = _key(seed)
    _watch_imports()
    _activate(Seeding(key=key, varies=True))
    loader_class = _loader_class()
    if loader_class is None or not (_transform_class() or _may_have_workers()):
        return
    transforms = []
    for item in _instances(loader_class, _transform_class()):
        if not isinstance(item, loader_class):
            transforms.append(item)
        elif vars(item).get("persistent_workers"):
            vars(item)["_iterator"] = None  # its workers end with the last reference to it
    _reseed(transforms, key, _origin)


@contextmanager
def using(seeding: Seeding) -> Iterator[None]:
    """Give seeds to the transforms that a block creates. Those that exist continue their numbers."""
    global _seeding  # noqa: PLW0603 - as global as the library's own seed
    outer = _seeding
    base = _transform_class()
    outer_state = base.R.get_state(legacy=False) if base else None
    _activate(seeding)
    try:
        with _after_import(("monai",), _seed_monai):
            yield
    finally:
        _seeding = outer
        if base:
            base.R.set_state(outer_state)


def make_secret() -> None:
    """Within `using`, give all transforms numbers that do not follow from the job's seed."""
    if _seeding is None:
        return
    _seeding.key = _key(None)
    if base := _transform_class():
        _seed_monai()
        _reseed(filter(_has_own_generator, _instances(base)), _seeding.key, _mark)


def _key(seed: int | None) -> bytes:
    return secrets.token_bytes(32) if seed is None else str(seed).encode()


def _words(key: bytes, label: str) -> Any:
    """Derive 16 numbers of 32 bits."""
    return np.frombuffer(hashlib.blake2b(label.encode(), key=key).digest(), "<u4")


def _transform_class() -> Any:
    return getattr(sys.modules.get("monai.transforms"), "Randomizable", None)


def _loader_class() -> Any:
    return getattr(sys.modules.get("torch.utils.data"), "DataLoader", None)


def _may_have_workers() -> bool:
    processes = sys.modules.get("multiprocessing")
    return processes is not None and bool(processes.active_children())


def _instances(*bases: Any) -> list[Any]:
    """Find the objects of some classes, wherever they are nested. A class that is not imported is ``None``."""
    kinds = {id(kind) for base in bases if base for kind in _with_subclasses(base)}
    return [item for item in gc.get_objects() if id(type(item)) in kinds]


def _transforms_within(owner: Any) -> dict[int, Any]:
    """Find the transforms in an object's attributes, by their ids."""
    seen = {id(owner): owner}
    waiting = [owner]
    while waiting:
        for item in gc.get_referents(waiting.pop()):
            leads_everywhere = issubclass(type(item), type | ModuleType | FunctionType | FrameType)
            if gc.is_tracked(item) and not leads_everywhere and id(item) not in seen:
                seen[id(item)] = item
                waiting.append(item)
    base = _transform_class()
    return {key: item for key, item in seen.items() if issubclass(type(item), base)}


def _has_own_generator(transform: Any) -> bool:
    return isinstance(transform.R, np.random.RandomState) and transform.R is not _transform_class().R


def _mark(transform: Any) -> str | None:
    """Return a text that is equal for generators in equal states; ``None`` for that of the base class."""
    if not _has_own_generator(transform):
        return None
    return str(copy.deepcopy(transform.R).bytes(16).hex())


def _origin(transform: Any) -> str | None:
    attributes = vars(transform)
    if _ORIGIN not in attributes:
        attributes[_ORIGIN] = _mark(transform)
    origin: str | None = attributes[_ORIGIN]
    return origin


def _reseed(transforms: Iterable[Any], key: bytes, mark_of: Callable[[Any], str | None]) -> None:
    """Replace generators with ones that follow from a key and their marks. One that is shared stays shared."""
    replacements: dict[tuple[Any, str], Any] = {}
    for transform in transforms:
        if not isinstance(transform.R, np.random.RandomState):
            continue
        mark = mark_of(transform)
        if mark is None:
            transform.R = _transform_class().R  # as an attribute, it also reaches workers that are spawned
        else:
            generator = np.random.RandomState(_words(key, mark))
            transform.R = replacements.setdefault((transform.R, mark), generator)


def _activate(seeding: Seeding) -> None:
    global _seeding  # noqa: PLW0603 - as global as the library's own seed
    _seeding = seeding
    _seed_monai()


@cache
def _watch_imports() -> None:
    sys.meta_path.insert(0, _ImportWatcher(("monai",), _after_monai_in_script))


def _after_monai_in_script() -> None:
    _seed_monai()
    if not _instances(_loader_class(), _transform_class()):
        gc.freeze()  # each step's search then skips the libraries' objects, which are nearly all


def _seed_monai() -> None:
    base = _transform_class()
    if base and _seeding:
        _adapt_monai(base)
        base.R.seed(_words(_seeding.key, "base class"))


@cache
def _adapt_monai(base: Any) -> None:
    for name in _SEED_READERS:
        module: Any = sys.modules.get(name)
        if hasattr(module, "get_seed"):
            module.get_seed = _with_our_seed(module.get_seed)
    base.set_random_state = _with_note(base.set_random_state)
    loader_class = _loader_class()
    loader_class.__iter__ = _with_settling(_with_varied_workers(loader_class.__iter__))
    pipeline_class = sys.modules["monai.transforms"].Compose
    for kind in _with_subclasses(pipeline_class):
        if "__call__" in vars(kind):
            kind.__call__ = _with_settling(kind.__call__)


def _with_our_seed(get_seed: Callable[[], int | None]) -> Callable[[], int | None]:
    return lambda: _seeding.seed_for(get_seed()) if _seeding else get_seed()


def _with_note(set_random_state: Callable[..., Any]) -> Callable[..., Any]:
    @wraps(set_random_state)
    def noting(transform: Any, *arguments: Any, **named: Any) -> Any:
        if _seeding:
            _seeding.note(transform, named.get("seed"))
        return set_random_state(transform, *arguments, **named)

    return noting


def _with_settling(use: Callable[..., Any]) -> Callable[..., Any]:
    @wraps(use)
    def settling(*arguments: Any, **named: Any) -> Any:
        fills_cache = "end" in named  # it stops before the first random transform
        if _seeding and not fills_cache:
            _seeding.settle()
        return use(*arguments, **named)

    return settling


def _with_varied_workers(iterate: Callable[[Any], Any]) -> Callable[[Any], Any]:
    @wraps(iterate)
    def varying(loader: Any) -> Any:
        seeding = _seeding
        if seeding is None or not seeding.varies_workers or not loader.num_workers:
            return iterate(loader)
        if loader.worker_init_fn is sys.modules["monai.data"].worker_init_fn:  # it seeds each worker
            return iterate(loader)
        transforms = filter(_has_own_generator, _instances(_transform_class()))
        older = [transform for transform in transforms if not seeding.has_seeded(transform)]
        generators = [transform.R for transform in older]
        _reseed(older, seeding.key, _mark)
        try:
            return iterate(loader)  # starts the workers
        finally:
            for transform, generator in zip(older, generators, strict=True):
                transform.R = generator

    return varying
