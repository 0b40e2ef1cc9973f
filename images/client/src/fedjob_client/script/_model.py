"""The interface between a session and the script's model, and its form for a dict of NumPy arrays."""

from collections.abc import Callable, Container, Iterable, Iterator, MutableMapping, Sequence
from contextlib import AbstractContextManager, contextmanager
from fnmatch import fnmatchcase
from typing import Any, Final, NamedTuple, Protocol, TypeAlias

import numpy as np
import xxhash

from fedjob_client._instrumentation.watched_settings import WatchedConfig
from fedjob_client._remote.shared_memory import Room
from fedjob_client._scripts.messages import Change, ModelFacts
from fedjob_client.errors import TrainerError, _MisuseError
from fedjob_client.script._context import launch
from fedjob_client.script._watch.samples import samples_of
from fedjob_client.trainer import Params, check_shapes
from fedjob_protocol._numerics.packed_arrays import PackedArrays, as_packed

Finish: TypeAlias = Callable[[bool], Change]
"""Learns whether a training has had examples. If so, it checks that training, and returns its effect."""
RATE_SETTINGS: Final = ("learning_rate", "rate_factor")
"""A script that reads one of these lowers its rate itself after a divergence."""
_ARRAY_TYPES: Final = (np.ndarray, np.generic)
_FLOAT_TYPES: Final = (np.dtype(np.float32), np.dtype(np.float64))


class Sharing(NamedTuple):
    """The arguments of ``script.rounds`` that say which tensors belong to the job."""

    shared: str | None
    also_shared: Sequence[str]
    independent: Sequence[Any]

    def names(self, tensor: str) -> bool:
        """Return whether the script has declared that the job's values of a tensor count."""
        return any(fnmatchcase(tensor, pattern) for pattern in self.also_shared)


class ScriptModel(Protocol):
    """The first argument of ``script.rounds``. The methods raise `ClientError`."""

    carried: Any
    """An object with the ``state_dict`` of what the model holds besides its weights, or ``None``."""

    @property
    def is_watched(self) -> bool:
        """True if the script steps with an optimizer of PyTorch."""

    def weights(self) -> Iterable[Any]:
        """Return the script's own arrays or tensors that the job's model is loaded into."""

    def facts(self) -> ModelFacts:
        """Describe the model."""

    def device(self) -> str:
        """Return the name of its first GPU, or ``cpu``."""

    def gpu_problem(self) -> str | None:
        """Return why its library cannot use a GPU, if that is known."""

    def halves(self) -> dict[str, str]:
        """Return the job's tensors that are in 16 bits, with their types."""

    def copies(self, room: Room, names: Container[str] | None = None) -> Params:
        """Return the job's tensors, or some of them, as a checkpoint stores them."""

    def converted(self, saved: Params) -> Params:
        """Return the job's tensors from a saved model."""

    def load(self, params: Params) -> None:
        """Set the job's tensors. Those of a module's personal layers may be absent."""

    def training(self, params: Params, config: WatchedConfig, room: Room) -> AbstractContextManager[Finish]:
        """Load the job's model for a block that trains it. ``room`` takes the result."""

    def evaluating(self, params: Params) -> AbstractContextManager[None]:
        """Load the job's model for a block that measures it."""


class ArrayModel:
    """A `ScriptModel` for a dict of arrays. A script may change them in place, or replace them in the dict.

    ``lost_name`` returns the script's variable that was the dict and is something else by now, if there is one.
    """

    carried = None
    is_watched = False

    def __init__(self, arrays: MutableMapping[str, Any], sharing: Sharing, lost_name: Callable[[], str | None]) -> None:
        self._sharing = sharing
        self._arrays = arrays
        self._lost_name = lost_name
        self._current()  # refuses other types

    def facts(self) -> ModelFacts:
        """Describe the model."""
        arrays = self._current()
        return ModelFacts(
            presets=tuple(
                name for name, array in arrays.items() if array.squeeze().ndim <= 1 and not self._sharing.names(name)
            ),
            tensors=len(arrays),
            data_bytes=sum(array.nbytes for array in arrays.values()),
        )

    def weights(self) -> Iterable[Any]:
        """Return the arrays."""
        return self._arrays.values()

    def device(self) -> str:
        """Return ``cpu``."""
        return "cpu"

    def gpu_problem(self) -> None:
        """Return nothing, since arrays do not tell which library computes."""

    def halves(self) -> dict[str, str]:
        """Return none."""
        return {}

    def copies(self, room: Room, names: Container[str] | None = None) -> Params:
        """Return copies of the arrays."""
        return {name: room.copy(array) for name, array in self._current().items() if names is None or name in names}

    def converted(self, saved: Params) -> Params:
        """Return a saved model as it is."""
        return saved

    @contextmanager
    def training(self, params: Params, config: WatchedConfig, room: Room) -> Iterator[Finish]:
        """Load the job's model for a training."""

        def finish(has_examples: bool) -> Change:  # noqa: FBT001 - its one argument
            if not has_examples:
                return Change()
            if not config.has_told_mu and config.proximal_mu:
                raise _MisuseError("strategy is FedProx; add epoch.config.proximal_mu * (w - w_start) to each gradient")
            trained = self._current()
            check_shapes(trained, params, "the script has changed the arrays of its model")
            delta = empty_delta(trained, params, room)
            for (name, before), out in zip(params.items(), delta.values(), strict=True):
                np.subtract(trained[name], before, out)
            if (lost := self._lost_name()) and not any(array.any() for array in delta.values()):
                raise _MisuseError(
                    f"the loop has bound {lost} to another object, so the dict that script.rounds got is unchanged; "
                    f"write the trained arrays into that dict, as with {lost}.update(...)"
                )
            compared = delta.values() if launch().ranks else ()
            checksum = hash(tuple(xxhash.xxh3_64_intdigest(array.data) for array in compared))
            return Change(delta=delta, checksum=checksum, start=samples_of(params), end=samples_of(trained))

        self.load(params)
        yield finish

    @contextmanager
    def evaluating(self, params: Params) -> Iterator[None]:
        """Load the job's model for an evaluation."""
        self.load(params)
        yield

    def _current(self) -> Params:
        arrays = {}
        for name, array in self._arrays.items():
            if not isinstance(array, _ARRAY_TYPES) or array.dtype not in _FLOAT_TYPES:
                raise TrainerError(
                    f"script.rounds: the model's {name!r} is no NumPy array of float32 or float64; for PyTorch, pass "
                    "the module itself, or several in a torch.nn.ModuleDict"
                )
            arrays[name] = np.asarray(array)
        return arrays

    def load(self, params: Params) -> None:
        """Set the arrays."""
        check_shapes(params, self._current(), "the job's model does not fit the script's")
        for name, values in params.items():
            array = self._arrays[name]
            if isinstance(array, np.ndarray) and array.flags.writeable and array.dtype == values.dtype:
                array[...] = values  # the script may have other names for it
            else:
                self._arrays[name] = values.copy()


def empty_delta(trained: Params, params: Params, room: Room) -> Params:
    """Return the arrays for the difference of two models, in the order of ``params``; packed if the types allow it."""
    packed = as_packed(params)
    if packed and {array.dtype for array in trained.values()} == {packed.vector.dtype}:
        return PackedArrays(packed.schema, room.empty(packed.vector.shape, packed.vector.dtype))
    return {name: room.empty(before.shape, np.result_type(trained[name], before)) for name, before in params.items()}
