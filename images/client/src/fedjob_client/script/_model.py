"""The interface between a session and the script's model, and its form for a dict of NumPy arrays."""

import zlib
from collections.abc import Callable, Iterable, Iterator, MutableMapping
from contextlib import AbstractContextManager, contextmanager
from typing import Any, Protocol, TypeAlias

import numpy as np

from fedjob_client._scripts.messages import Change, ModelFacts, Noticed
from fedjob_client._watched import WatchedConfig
from fedjob_client.errors import TrainerError, _MisuseError
from fedjob_client.trainer import Params, check_shapes

Finish: TypeAlias = Callable[[], Change]
"""Checks a training that has had examples, and returns its effect."""


class ScriptModel(Protocol):
    """The first argument of ``script.rounds``. The methods raise `ClientError`."""

    carried: Any
    """An object with the ``state_dict`` of what the model holds besides its weights, or ``None``."""
    noticed: Noticed

    @property
    def is_watched(self) -> bool:
        """True if a pass that ignores the global model would be noticed."""

    def weights(self) -> Iterable[Any]:
        """Return the script's own arrays or tensors that the job's model is loaded into."""

    def facts(self) -> ModelFacts:
        """Describe the model."""

    def device(self) -> str:
        """Return the name of its first GPU, or ``cpu``."""

    def gpu_problem(self) -> str | None:
        """Return why its library cannot use a GPU, if that is known."""

    def initial(self, saved: Params | None) -> Params:
        """Return the job's tensors from a saved model, or else as they were before the first round."""

    def training(self, params: Params, config: WatchedConfig) -> AbstractContextManager[Finish]:
        """Load the job's model for a block that trains it."""

    def evaluating(self, params: Params) -> AbstractContextManager[None]:
        """Load the job's model for a block that measures it."""


class ArrayModel:
    """A `ScriptModel` for a dict of arrays. A script may change them in place, or replace them in the dict.

    ``lost_name`` returns the script's variable that was the dict and is something else by now, if there is one.
    """

    carried = None
    is_watched = False

    def __init__(self, arrays: MutableMapping[str, Any], lost_name: Callable[[], str | None]) -> None:
        self.noticed: Noticed = {}
        self._arrays = arrays
        self._lost_name = lost_name
        self._first = {name: array.copy() for name, array in self._current().items()}

    def facts(self) -> ModelFacts:
        """Describe the model."""
        return ModelFacts(presets=tuple(name for name, array in self._first.items() if array.squeeze().ndim <= 1))

    def weights(self) -> Iterable[Any]:
        """Return the arrays."""
        return self._arrays.values()

    def device(self) -> str:
        """Return ``cpu``."""
        return "cpu"

    def gpu_problem(self) -> None:
        """Return nothing, since arrays do not tell which library computes."""

    def initial(self, saved: Params | None) -> Params:
        """Return the initial model."""
        return self._first if saved is None else saved

    @contextmanager
    def training(self, params: Params, config: WatchedConfig) -> Iterator[Finish]:
        """Load the job's model for a training."""

        def finish() -> Change:
            if not config.has_told_mu and config.proximal_mu:
                raise _MisuseError("strategy is FedProx; add epoch.config.proximal_mu * (w - w_start) to each gradient")
            trained = self._current()
            check_shapes(trained, params, "the script has changed the arrays of its model")
            delta = {name: np.asarray(trained[name] - params[name], order="C") for name in params}
            if (lost := self._lost_name()) and not any(array.any() for array in delta.values()):
                raise _MisuseError(
                    f"the loop has bound {lost} to another object, so the dict that script.rounds got is unchanged; "
                    f"write the trained arrays into that dict, as with {lost}.update(...)"
                )
            return Change(delta=delta, checksum=hash(tuple(zlib.crc32(array.data) for array in delta.values())))

        self._load(params)
        yield finish

    @contextmanager
    def evaluating(self, params: Params) -> Iterator[None]:
        """Load the job's model for an evaluation."""
        self._load(params)
        yield

    def _current(self) -> Params:
        for name, array in self._arrays.items():
            if not isinstance(array, np.ndarray | np.generic) or array.dtype not in (np.float32, np.float64):
                raise TrainerError(
                    f"script.rounds: the model's {name!r} is no NumPy array of float32 or float64; for PyTorch, pass "
                    "the module itself, or several in a torch.nn.ModuleDict"
                )
        return {name: np.asarray(array) for name, array in self._arrays.items()}

    def _load(self, params: Params) -> None:
        check_shapes(params, self._current(), "the job's model does not fit the script's")
        for name, values in params.items():
            array = self._arrays[name]
            if isinstance(array, np.ndarray) and array.flags.writeable and array.dtype == values.dtype:
                array[...] = values  # the script may have other names for it
            else:
                self._arrays[name] = values.copy()
