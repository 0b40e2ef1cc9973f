"""Train many clients of a built-in regression or perceptron at once, for ``training.vectorize``.

In each round, the task runner calls `DenseGroup.lane` for every client, which collects its examples and settings in a
*lane*. `DenseGroup.train` then stacks the lanes whose batches have the same length, and runs one gradient descent over
each stack. A client with very large batches gains nothing from that, and trains alone.
"""

from collections.abc import Sequence
from dataclasses import dataclass, replace
from itertools import groupby
from typing import Any, Final

import numpy as np

from fedjob_client._models.family import Glm
from fedjob_client._models.linear import LinearRegression
from fedjob_client._models.mlp import Mlp
from fedjob_client._models.model import Model, Validate
from fedjob_client._models.softmax import SoftmaxRegression
from fedjob_client._vectorize.dense.stacked_batches import Plan, chunks
from fedjob_client._vectorize.dense.stacked_descent import StackedDescent
from fedjob_client._vectorize.interface import StackedUpdates
from fedjob_client.errors import SettingsError
from fedjob_client.trainer import Array, Metrics, Params, TrainConfig

DENSE: Final = (Glm, LinearRegression, SoftmaxRegression, Mlp)
MAX_WIDTH: Final = 64
CACHED_VALUES: Final = 1 << 17
"""Parameters of a group on the CPU. With their gradients, they stay in a core's cache."""
GPU_VALUES: Final = 1 << 24
LARGE_BATCH: Final = 1 << 18
"""Inputs of a batch from which a client keeps a core or a GPU busy by itself, with the kernels for large data."""
VALIDATION: Final = "validation_"


@dataclass(frozen=True, slots=True, kw_only=True)
class _Trained:
    params: Params
    epochs: list[Metrics]
    validations: list[Metrics]


@dataclass(frozen=True, slots=True, kw_only=True)
class _Lane:
    plan: Plan
    step_size: float | None
    validate: Validate | None
    trained: _Trained | None = None
    """Set if it does not train with others."""

    @property
    def nbytes(self) -> int:
        x = self.plan.examples.x
        return int(getattr(x, "values", x).nbytes)


class DenseGroup:
    """Implements `Group` for the clients of `fedjob_client.builtin.BuiltinTrainer`; ``on_gpu`` replaces the CPU.

    Raises:
        SettingsError: The model has no groups.
    """

    def __init__(self, model: Model, params: Params, config: TrainConfig, on_gpu: type[StackedDescent] | None) -> None:
        if not isinstance(model, DENSE):
            found = f"the model {type(model).__name__} does not consist of dense layers over independent rows"
            raise SettingsError(f"training.vectorize: {found}; remove the setting")
        self._model, self._params, self._config, self._kind = model, params, config, on_gpu or StackedDescent
        values = sum(array.size for array in params.values())
        self.width = max(min((GPU_VALUES if on_gpu else CACHED_VALUES) // values, MAX_WIDTH), 1)

    def lane(self, trainer: Any, config: TrainConfig) -> _Lane:
        """Return a client's examples and settings."""
        _, examples, class_weights = trainer.problem(self._params)
        plan = Plan(examples=examples, class_weights=class_weights, config=config)
        size = None if config.correction is None else trainer._fedjob_step_size(config)  # noqa: SLF001 - our own
        lane = _Lane(plan=plan, step_size=size, validate=trainer._fedjob_validation)  # noqa: SLF001
        if not len(examples):
            return replace(lane, trained=_Trained(params=self._params, epochs=[], validations=[]))
        if min(len(examples), config.batch_size) * examples.x.shape[1] >= LARGE_BATCH:
            return replace(lane, trained=self._alone(trainer, config))
        return lane

    def train(self, lanes: Sequence[_Lane]) -> StackedUpdates:
        """Train the lanes whose batches have the same length together."""
        results = {at: lane.trained for at, lane in enumerate(lanes) if lane.trained}

        def kind(at: int) -> tuple[int, int]:
            return lanes[at].plan.rows, at if lanes[at].validate else -1  # it has to stop after each of its epochs

        waiting = sorted((at for at in range(len(lanes)) if at not in results), key=lambda at: -lanes[at].plan.steps)
        with np.errstate(over="ignore", invalid="ignore", divide="ignore"):  # the results are checked as a whole
            for _, alike in groupby(sorted(waiting, key=kind), kind):
                places = list(alike)
                results |= zip(places, self._together([lanes[at] for at in places]), strict=True)
            trained = [results[at] for at in range(len(lanes))]
            deltas = {
                name: (np.stack([each.params[name] for each in trained]) - start).astype(np.float32, copy=False)
                for name, start in self._params.items()
            }
        is_corrected = self._config.correction is not None
        return StackedUpdates(
            deltas=deltas,
            examples=[len(lane.plan.examples) for lane in lanes],
            epochs=[each.epochs for each in trained],
            step_sizes=[dict.fromkeys(deltas, lane.step_size or 0.0) for lane in lanes] if is_corrected else None,
            validations=[each.validations or [{}] * len(each.epochs) for each in trained],
        )

    def _together(self, lanes: Sequence[_Lane]) -> list[_Trained]:
        plans, validate = [lane.plan for lane in lanes], lanes[0].validate
        width = self.width if self._kind.has_fixed_width else len(lanes)
        corrections = [plan.config.correction for plan in plans] + [None] * (width - len(plans))
        descent = self._kind(self._model, self._params, self._config, corrections)
        period, steps, sums, validations = plans[0].epoch_steps, 0, [], []
        for chunk in chunks(plans, width, self._model.dtype, period if validate else None):
            sums.append(np.stack([*descent.run(chunk, self._config.check_cancelled), chunk.counts]))
            steps += len(chunk.active)
            if validate and (steps % period == 0 or steps == plans[0].steps):
                validations.append(validate({name: array[0] for name, array in descent.params.items()}))
        params, totals = descent.params, np.concatenate(sums, axis=1)
        return [
            _Trained(
                params={name: array[at] for name, array in params.items()},
                epochs=self._epochs(totals[:, : plan.steps, at].copy(), plan.epoch_steps),
                validations=validations,
            )
            for at, plan in enumerate(plans)
        ]

    def _epochs(self, sums: Array, period: int) -> list[Metrics]:
        """Return the metrics of epochs from the losses, correct answers and rows of each step."""
        losses, correct, rows = np.add.reduceat(sums, range(0, sums.shape[1], period), axis=1)
        if not self._model.is_classifier:
            return [{"loss": loss} for loss in (losses / rows).tolist()]
        pairs = zip((losses / rows).tolist(), (correct / rows).tolist(), strict=True)
        return [{"loss": loss, "accuracy": accuracy} for loss, accuracy in pairs]

    def _alone(self, trainer: Any, config: TrainConfig) -> _Trained:
        told: list[Metrics] = []
        update = trainer.train(self._params, config.model_copy(update={"on_epoch": lambda _, each: told.append(each)}))
        return _Trained(
            params=update.params,
            epochs=[{name: each[name] for name in each if not name.startswith(VALIDATION)} for each in told],
            validations=[{name: each[name] for name in each if name.startswith(VALIDATION)} for each in told],
        )
