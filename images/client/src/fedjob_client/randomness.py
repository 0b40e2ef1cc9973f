"""Seed a training: from the job's seed, or from the operating system if it adds noise for privacy.

The server knows the job's seed. It could compute noise that follows from it, and subtract it from an update.
"""

import random
import secrets
import sys
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from functools import cache, wraps
from importlib.machinery import ModuleSpec
from types import ModuleType
from typing import Any, Final

import numpy as np

from fedjob_client.data.dataset import seed_everything
from fedjob_client.errors import SettingsError

PRIVACY_LIBRARIES: Final = (
    "opacus",
    "diffprivlib",
    "dp_transformers",
    "fastDP",
    "jax_privacy",
    "opendp",
    "private_transformers",
    "pydp",
    "pyvacy",
    "tensorflow_privacy",
)
TWISTER: Final = slice(24, 24 + 624 * 8)
"""Bytes of the Mersenne Twister's words in the state of a CPU generator (ATen/CPUGeneratorImpl.cpp)."""

_marked: set[str] = set()
"""The names that `mark_private` has got."""
_on_mark: list[Callable[[], None]] = []
"""The functions to call when this process becomes private."""


def mark_private(name: str) -> None:
    """Declare that this process adds noise for privacy with something that is not in `PRIVACY_LIBRARIES`."""
    was_private = privacy_source() is not None
    _marked.add(name)
    if not was_private:
        _protect_all()


def _protect_all() -> None:
    for protect in tuple(_on_mark):
        protect()


def privacy_source() -> str | None:
    """Return the name of what adds noise for privacy in this process, if anything does."""
    for name in PRIVACY_LIBRARIES:
        if name in sys.modules:
            return name
    return min(_marked, default=None)


def seed_training(seed: int) -> None:
    """Seed the generators of Python, NumPy and PyTorch; ignore the seed if there is a `privacy_source`."""
    if privacy_source() is None:
        seed_everything(seed)
    else:
        _seed_secretly()


@contextmanager
def secret_noise(replace_seed: Callable[[int], None]) -> Iterator[None]:
    """Use secret random numbers if there is a `privacy_source`, also from the moment that the block imports one."""

    def protect() -> None:
        _seed_secretly()
        replace_seed(secrets.randbits(63))

    if privacy_source() is not None:
        protect()
    with _once_private(protect):
        yield


@contextmanager
def _once_private(protect: Callable[[], None]) -> Iterator[None]:
    """Call a function when the block imports a privacy library, or is the first to call `mark_private`."""
    _on_mark.append(protect)
    try:
        with _after_import(PRIVACY_LIBRARIES, _protect_all):  # of nested blocks, only the innermost sees an import
            yield
    finally:
        _on_mark.remove(protect)


@contextmanager
def _after_import(names: Sequence[str], imported: Callable[[], None]) -> Iterator[None]:
    watcher = _ImportWatcher(names, imported)
    sys.meta_path.insert(0, watcher)
    try:
        yield
    finally:
        # A new list: if this one shrank, an import that runs in another thread would skip a finder, and fail.
        sys.meta_path = [finder for finder in sys.meta_path if finder is not watcher]


class _ImportWatcher:
    """Calls a function after the import of one of some libraries."""

    def __init__(self, names: Sequence[str], imported: Callable[[], None]) -> None:
        self._names = names
        self._imported = imported

    def find_spec(self, name: str, path: Sequence[str] | None, target: ModuleType | None = None) -> ModuleSpec | None:
        finders = sys.meta_path
        if name not in self._names or self not in finders:
            return None
        others = finders[finders.index(self) + 1 :]  # with further watchers of the same library
        specs = (finder.find_spec(name, path, target) for finder in others)
        spec = next(filter(None, specs), None)
        if spec is not None and spec.loader is not None:
            execute = spec.loader.exec_module

            def execute_and_tell(module: ModuleType) -> None:
                execute(module)
                self._imported()

            spec.loader.exec_module = execute_and_tell  # type: ignore[method-assign]
        return spec


def _seed_secretly() -> None:
    random.seed()
    np.random.seed()  # noqa: NPY002 - the global generator is used by other code
    if torch := sys.modules.get("torch"):
        torch.manual_seed(secrets.randbits(63))
        _scrambled(torch.default_generator)
    is_opacus_imported = hasattr(sys.modules.get("opacus"), "PrivacyEngine")
    if is_opacus_imported:
        _protect_opacus()


def _scrambled(generator: Any) -> Any:
    """Give a generator of PyTorch a secret state. On a CPU a seed has 32 bits, few enough to try them all."""
    generator.manual_seed(secrets.randbits(63))
    if generator.device.type == "cpu":
        _check_twister()
        state = generator.get_state()
        state.numpy()[TWISTER] = np.frombuffer(secrets.token_bytes(TWISTER.stop - TWISTER.start), np.uint8)
        generator.set_state(state)
    return generator


@cache
def _check_twister() -> None:
    """Refuse a version of PyTorch that keeps its generator's words elsewhere, since the noise could then be guessed."""
    torch = sys.modules["torch"]
    found = torch.Generator("cpu").manual_seed(1).get_state().numpy()[TWISTER]
    _, words, *_ = np.random.RandomState(1).get_state()  # the same algorithm
    if found.tobytes() != np.asarray(words, np.uint64).tobytes():
        raise SettingsError(
            f"secret random numbers rely on the layout of the generator's state, which PyTorch {torch.__version__} "
            "has changed; install an earlier version, or upgrade fedjob"
        )


@cache
def _protect_opacus() -> None:
    """Give noise and sampling generators of their own, since a training may seed the global ones again."""
    optimizer = sys.modules["opacus.optimizers"].DPOptimizer
    for kind in _with_subclasses(optimizer):
        if "add_noise" in vars(kind):
            kind.add_noise = _with_secret_generator(kind.add_noise, lambda owner: owner.params[0].device)
    sampler = sys.modules["opacus.utils.uniform_sampler"].UniformWithReplacementSampler
    sampler.__iter__ = _with_secret_generator(sampler.__iter__, lambda _: "cpu")


def _with_subclasses(kind: Any) -> set[Any]:
    return {kind}.union(*map(_with_subclasses, kind.__subclasses__()))


def _with_secret_generator(method: Callable[..., Any], device_of: Callable[[Any], Any]) -> Callable[..., Any]:
    @wraps(method)
    def protected(owner: Any, *arguments: Any, **named: Any) -> Any:
        # In its secure_mode, Opacus has a cryptographic generator from torchcsprng, which is kept.
        has_secure_generator = owner.generator is not None and "torchcsprng" in sys.modules
        if not has_secure_generator:
            owner.generator = _scrambled(sys.modules["torch"].Generator(device_of(owner)))
        return method(owner, *arguments, **named)

    return protected
