"""Layers that stay at the client, named by ``model.exclude``.

The job's model consists of the other tensors. Each client trains its own values of the excluded ones (Arivazhagan et
al. 2019, "Federated Learning with Personalization Layers", arXiv:1912.00818, Algorithm 1), starting from the trainer's
initial model for the job's seed. Round r starts from the values after the client's last training before r, so a
training that is repeated after a crash gives the same bits.
"""

from collections.abc import Collection, Iterator, MutableMapping, Sequence
from dataclasses import replace
from fnmatch import fnmatchcase
from pathlib import Path
from typing import Any, Final, TypeAlias, cast

import numpy as np
from typing_extensions import override

from fedjob_client._reproducibility.keras_names import numbered_anew
from fedjob_client.errors import DataError, TrainerError
from fedjob_client.trainer import Array, EvalConfig, Metrics, Params, TrainConfig, Trainer, Update
from fedjob_protocol._codes.errors import Refusal
from fedjob_protocol._storage.checked_arrays import decode_checked, encode_checked
from fedjob_protocol._storage.durable import DEFAULT_MODE, write_durably

SUFFIX: Final = ".safetensors"

Store: TypeAlias = MutableMapping[int, Params]
"""A client's values of the excluded tensors, by round. A dict keeps them in memory, a `Folder` on disk."""


def given_layers(params: Params, exclude: Sequence[str]) -> Store:
    """Return a store with a model's excluded tensors as those of round 0. Only an exported model has any."""
    personal = {name: array for name, array in params.items() if any(fnmatchcase(name, pattern) for pattern in exclude)}
    return {0: personal} if personal else {}


class Folder(Store):
    """A store with one file for each round. Raises `DataError` if one cannot be read or written."""

    def __init__(self, path: Path) -> None:
        self._path = path

    @override
    def __getitem__(self, number: int) -> Params:
        file = self._file(number)
        try:
            arrays, _metadata = decode_checked(file.read_bytes())
        except (OSError, Refusal) as error:
            raise DataError(f"cannot read personal layers from {file}: {error}; restore the file") from error
        return arrays

    @override
    def __setitem__(self, number: int, values: Params) -> None:
        file = self._file(number)
        try:
            write_durably(file, encode_checked(values, {}), temporary=file.with_suffix(".new"), mode=DEFAULT_MODE)
        except OSError as error:
            raise DataError(f"cannot write the personal layers to {file}: {error}") from error

    @override
    def __delitem__(self, number: int) -> None:
        self._file(number).unlink(missing_ok=True)

    @override
    def __iter__(self) -> Iterator[int]:
        names = [file.name.removesuffix(SUFFIX) for file in self._path.glob(f"*{SUFFIX}")]
        return iter([int(name) for name in names if name.isdecimal()])

    @override
    def __len__(self) -> int:
        return len(list(iter(self)))

    def _file(self, number: int) -> Path:
        return self._path / f"{number}{SUFFIX}"


class Personal:
    """Wraps a trainer so that excluded tensors stay at the client.

    Args:
        trainer: Trainer of the whole model.
        exclude: Patterns of tensor names, as of `fnmatch`.
        seed: The job's seed, for the first values of the excluded tensors.
        store: Values of the excluded tensors.
    """

    def __init__(self, trainer: Trainer, exclude: Sequence[str], *, seed: int, store: Store) -> None:
        self._trainer = trainer
        self._exclude = tuple(exclude)
        self._seed = seed
        self._store = store
        self.best_round: int | None = None
        """The round of the job's best model so far, whose excluded tensors stay in the store."""
        self._first: Params | None = None
        """The excluded tensors of the initial model, once they are needed."""

    def __getattr__(self, name: str) -> Any:
        """Return an optional attribute of the trainer, such as ``num_examples``."""
        return getattr(self._trainer, name)

    @property
    def inner(self) -> Trainer:
        """The trainer of the whole model."""
        return self._trainer

    @property
    def is_trained(self) -> bool:
        """False while the excluded tensors have their initial values."""
        return bool(self._store)

    def init(self, seed: int) -> Params:
        """Create the initial model without the excluded tensors.

        Raises:
            TrainerError: A pattern matches no tensor, or all are excluded.
        """
        arrays = self._trainer.init(seed)
        names = list(arrays)
        unmatched = [pattern for pattern in self._exclude if not any(fnmatchcase(name, pattern) for name in names)]
        if unmatched:
            raise TrainerError(f"model.exclude: {unmatched[0]!r} matches none of the tensors {names[:10]}")
        shared = self.shared(arrays)
        if not shared:
            raise TrainerError(f"model.exclude: {list(self._exclude)} leaves no tensor to train together")
        return shared

    def train(self, params: Params, config: TrainConfig) -> Update:
        """Train the whole model; store the excluded tensors and return the others."""
        personal = self._values(before=config.round)
        whole_model = dict(params)
        whole_model.update({name: np.array(array) for name, array in personal.items()})
        update: Any = self._trainer.train(whole_model, config)
        del whole_model  # frees the copies before the results are copied
        if not isinstance(update, Update):
            return cast("Update", update)  # the caller refuses it
        # A trainer returns either its whole model as ``params``, or the change as ``delta``.
        arrays = update.params if update.params is not None else update.delta
        if not isinstance(arrays, dict) or update.num_examples == 0:
            return update
        missing = personal.keys() - arrays.keys()
        if missing:
            raise TrainerError(f"train returned no {sorted(missing)[:5]}, which model.exclude keeps at this client")
        trained = {name: np.asarray(arrays[name]) for name in personal}
        if update.delta is not None:
            trained = {name: (personal[name] + array).astype(personal[name].dtype) for name, array in trained.items()}
        self._save(config.round, {name: np.array(array, order="C") for name, array in trained.items()})
        shared = self.shared(arrays)
        return replace(update, delta=shared) if update.params is None else replace(update, params=shared)

    def evaluate(self, params: Params, config: EvalConfig) -> Metrics:
        """Evaluate the whole model with this client's excluded tensors."""
        if not callable(getattr(self._trainer, "evaluate", None)):
            raise TrainerError(f"trainer {type(self._trainer).__name__} has no method evaluate")
        return self._trainer.evaluate({**params, **self._values()}, config)

    def predict(self, params: Params, inputs: Array) -> Array:
        """Predict with the whole model and this client's excluded tensors."""
        if not callable(getattr(self._trainer, "predict", None)):
            raise TrainerError(f"trainer {type(self._trainer).__name__} has no method predict")
        return self._trainer.predict({**params, **self._values()}, inputs)

    def shared(self, arrays: Params) -> Params:
        """Return the tensors that are not excluded."""
        return {name: array for name, array in arrays.items() if not self._is_excluded(name)}

    def _is_excluded(self, name: str) -> bool:
        return any(fnmatchcase(name, pattern) for pattern in self._exclude)

    def _values(self, before: int | None = None) -> Params:
        """Return the excluded tensors after the last training, or after the last one before a round."""
        rounds = [number for number in self._store if before is None or number < before]
        if rounds:
            return self._store[max(rounds)]
        if self._first is None:
            with numbered_anew():  # Keras numbers its layers, and this extra model must not shift their names
                arrays = self._trainer.init(self._seed)
            self._first = {name: np.array(array) for name, array in arrays.items() if self._is_excluded(name)}
        return self._first

    def _save(self, number: int, values: Params) -> None:
        """Store the excluded tensors after a round, and delete those that are no longer needed."""
        self._store[number] = values
        stored = set(self._store)
        for other in stored - {number} - needed_rounds(stored, number, self.best_round):
            del self._store[other]


def needed_rounds(stored: Collection[int], number: int, best_round: int | None) -> set[int]:
    """Return the stored rounds to keep beside a new one: the previous, to repeat it, and that of the best model."""
    earlier = sorted(other for other in stored if other < number)
    until_best = [other for other in earlier if best_round is not None and other <= best_round]
    return {*earlier[-1:], *until_best[-1:]}
