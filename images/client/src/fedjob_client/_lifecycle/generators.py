"""Give each client its own global random number generators of Python, NumPy and PyTorch.

A trainer may call ``np.random.rand`` without a seed. Its results must still be the same after a restart, and when other
clients share its process. So the life cycle sets the generators before each constructor (`FirstStates`), and saves and
restores them around each step (`current_states`, `set_states`). If the numbers may be noise for privacy, they come from
a secret instead of the job's seed, which the server knows.
"""

import hashlib
import importlib
import random
import secrets
import sys
from collections.abc import Callable, Collection, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from typing import Any, Final, TypeAlias

import numpy as np

from fedjob_client._lifecycle.devices import is_gpu
from fedjob_client._lifecycle.state_files import Step, is_training
from fedjob_client._lifecycle.transforms import Transforms, seeding_transforms
from fedjob_client._reproducibility.keras_names import KERAS_GLOBALS, layer_numbers, restart_numbering, start_numbering
from fedjob_client._reproducibility.library_seeds import Seeding
from fedjob_client.data.dataset import seed_torch
from fedjob_client.randomness import _after_import, _once_private, _scrambled, privacy_source

States: TypeAlias = dict[str, Any]
"""States of generators by library, as plain values that can be compared."""

CHOSEN_SEEDS: Final = 2**32
"""The bit that is set in each seed that we derive for PyTorch, so that it differs from those that people choose."""
_PYTHON_BYTES: Final = slice(0, 24)
_NUMPY_BYTES: Final = slice(24, 56)
_TORCH_BYTES: Final = slice(56, 64)
"""The parts of a derived key that seed each generator."""
_NO_CLIENT: Final = -1
"""Takes the place of a client's index during the import, which serves all clients."""


def current_states() -> States:
    """Return the states of all generators."""
    numpy: Any = np.random.get_state()  # noqa: NPY002 - trainers use the global generator
    kind, key, *others = numpy
    states: States = {"python": random.getstate(), "numpy": (kind, key.tobytes(), *others)}
    if torch := sys.modules.get("torch"):
        states["torch"] = torch.get_rng_state().numpy().tobytes()
        if torch.cuda.is_initialized():
            states["cuda"] = [state.numpy().tobytes() for state in torch.cuda.get_rng_state_all()]
    return states


def set_states(states: States) -> None:
    """Set the states of some generators."""
    if "python" in states:
        random.setstate(states["python"])
    if "numpy" in states:
        kind, key, *others = states["numpy"]
        np.random.set_state((kind, np.frombuffer(key, np.uint32), *others))  # noqa: NPY002
    if "torch" in states:
        importlib.import_module("torch").set_rng_state(_tensor(states["torch"]))
    if "cuda" in states:
        cuda = importlib.import_module("torch").cuda
        cuda.set_rng_state_all(map(_tensor, states["cuda"][: cuda.device_count()]))  # it may have had more GPUs


def moved_states(states: States, source: str | None, target: str | None) -> States:
    """Return stored states in which a trainer's new GPU continues the numbers of its earlier one."""
    if "cuda" not in states or source == target or not (is_gpu(source) and is_gpu(target)):
        return states
    old, new = (int(str(name).partition(":")[2]) for name in (source, target))
    of_gpus = list(states["cuda"])
    of_gpus += [of_gpus[old]] * (new + 1 - len(of_gpus))
    of_gpus[new] = of_gpus[old]
    return states | {"cuda": of_gpus}


def _tensor(state: bytes) -> Any:
    return sys.modules["torch"].from_numpy(np.frombuffer(state, np.uint8).copy())


@dataclass(frozen=True, slots=True, kw_only=True)
class AfterImport:
    """The global state that the import of a trainer has chosen."""

    seeded: States = field(default_factory=dict)
    """The states of the generators that it has seeded."""
    torch_seed: int | None = None
    keras_names: dict[str, int] | None = None
    """The counters from which Keras names layers ``dense_1``, ``dense_2`` and so on."""
    transforms: Transforms = field(default_factory=Transforms)
    """The random transforms of MONAI that it has created."""


class FirstStates:
    """The generators with which a client's constructor starts, in whichever process.

    One that the import did not seed follows from the job's seed and the client's index. So clients draw different
    numbers, and a constructor draws the same ones each time.

    Args:
        seed: The job's seed, which the server knows.
        is_private: The job has differential privacy.
    """

    def __init__(self, seed: int, *, is_private: bool = False) -> None:
        self._secret = secrets.token_bytes(32)
        """Takes the place of the seed while that must not be used."""
        self._seed = seed
        self._is_private = is_private
        self.after_import = AfterImport()

    @property
    def is_secret(self) -> bool:
        """True if random numbers may be noise for privacy."""
        return self._is_private or privacy_source() is not None

    @contextmanager
    def importing(self) -> Iterator[None]:
        """Note which generators the block seeds. A changed state would not tell, since drawing changes it too."""
        self.reset(_NO_CLIENT)
        seeding = self.seeding(_NO_CLIENT)
        with self.watching(_NO_CLIENT) as seeded, seeding_transforms(seeding, Transforms(), {}, is_secret=False):
            yield
        names = seeded()
        self.after_import = AfterImport(
            seeded={name: state for name, state in current_states().items() if name in names},
            torch_seed=_torch_seed() if "torch" in names else None,
            keras_names=layer_numbers(),
            transforms=Transforms(seeding.seeded),
        )

    def seeding(self, index: int, step: Step | None = None) -> Seeding:
        """Return the source of seeds for MONAI in a client's constructor, or in one of its steps."""
        # The first round has the user's own numbers, which a transform that is created then may continue for good.
        varies = is_training(step) and step != (1, 0)
        return Seeding(key=self._key(index, *(step or ())), varies=varies, varies_workers=varies)

    @contextmanager
    def watching(self, index: int) -> Iterator[Callable[[], set[str]]]:
        """Run a trainer's code, and yield a function that returns the generators that it has seeded.

        If the code turns out to add noise for privacy, the generators that it has not seeded get secret states at
        once. If it imports PyTorch, that is seeded for the client.
        """
        restart_numbering()
        names: set[str] = set()
        our_torch_seeds = {_torch_seed()}  # any other seed that PyTorch reports later is the trainer's

        def seeded() -> set[str]:
            if _torch_seed() in our_torch_seeds:
                return names
            return names | {"torch", "cuda"}

        def seed_imported_torch() -> None:
            seed_torch(_torch_seed_from(self._key(index)))
            our_torch_seeds.add(_torch_seed())

        def make_secret() -> None:
            chosen = seeded()
            self.scramble(keep=chosen)
            if "torch" not in chosen:
                our_torch_seeds.add(_torch_seed())

        with (
            _watching_seed(random, lambda: names.add("python")),
            _watching_seed(np.random, lambda: names.add("numpy")),
            _after_import(("torch",), seed_imported_torch),
            _once_private(make_secret),
        ):
            yield seeded

    def reset(self, index: int) -> None:
        """Give all generators the first state of a client."""
        self.seed(index)
        if self.after_import.torch_seed is not None:
            seed_torch(self.after_import.torch_seed)
        set_states(self.after_import.seeded)
        # A training's own seeding leaves Keras's layer names and seed generator as they are.
        start_numbering(self.after_import.keras_names)
        if keras := sys.modules.get(KERAS_GLOBALS):
            keras.set_global_attribute("global_seed_generator", None)

    def seed(self, *numbers: int) -> None:
        """Seed all generators from the job's seed and some numbers."""
        key = self._key(*numbers)
        random.seed(int.from_bytes(key[_PYTHON_BYTES]))
        np.random.seed(np.frombuffer(key[_NUMPY_BYTES], np.uint32))  # noqa: NPY002
        seed_torch(_torch_seed_from(key))

    @staticmethod
    def scramble(keep: Collection[str] = ()) -> None:
        """Give generators a state from the operating system."""
        if "python" not in keep:
            random.seed()
        if "numpy" not in keep:
            np.random.seed()  # noqa: NPY002
        if "torch" not in keep and (torch := sys.modules.get("torch")):
            seed_torch(secrets.randbits(63))
            _scrambled(torch.default_generator)  # replaces its whole state, of which a seed sets too few bits

    def _key(self, *numbers: int) -> bytes:
        """Derive 64 bytes from some numbers, such as a client's index, and from the job's seed or the secret."""
        label = "/".join(map(str, numbers)).encode()
        return hashlib.blake2b(label, key=self._secret if self.is_secret else self._seed.to_bytes(8)).digest()


def _torch_seed_from(key: bytes) -> int:
    return int.from_bytes(key[_TORCH_BYTES]) | CHOSEN_SEEDS


def _torch_seed() -> int | None:
    torch = sys.modules.get("torch")
    return torch.initial_seed() if torch else None


@contextmanager
def _watching_seed(module: Any, note: Callable[[], None]) -> Iterator[None]:
    """Call ``note`` whenever the block passes a value to ``module.seed``."""
    original = module.seed

    def seed(*arguments: Any, **named: Any) -> None:
        if any(value is not None for value in (*arguments, *named.values())):
            note()
        original(*arguments, **named)

    module.seed = seed
    try:
        yield
    finally:
        module.seed = original
