"""Train many clients of a built-in regression or perceptron at once, for ``training.vectorize``.

In each round, `Group.lane` collects the examples and settings of every client in its *lane*. `Group.train` then stacks
the lanes whose batches have the same length, and runs one gradient descent over each stack. A client with very large
batches gains nothing from that, and trains alone.
"""

from collections.abc import Sequence
from dataclasses import dataclass, replace
from typing import Final

import numpy as np

from fedjob_client._adapter import adapter_of
from fedjob_client._gpu import named
from fedjob_client._models.family import Glm
from fedjob_client._models.linear import LinearRegression
from fedjob_client._models.mlp import Mlp
from fedjob_client._models.model import Validate
from fedjob_client._models.softmax import SoftmaxRegression
from fedjob_client._vectorize.cuda.groups import descent_on_gpu
from fedjob_client._vectorize.dense.stacked_batches import BatchPlan, chunks
from fedjob_client._vectorize.dense.stacked_descent import StackedDescent
from fedjob_client.builtin import BuiltinTrainer, _step_size
from fedjob_client.trainer import Array, Metrics, Params, TrainConfig

DENSE: Final = (Glm, LinearRegression, SoftmaxRegression, Mlp)
MAX_WIDTH: Final = 64
"""The most clients that train at once."""
CACHED_VALUES: Final = 1 << 17
"""The most parameters of all stacked models on the CPU. With their gradients, they stay in a core's cache."""
GPU_VALUES: Final = 1 << 24
"""The most parameters of all stacked models on a GPU."""
LARGE_BATCH: Final = 1 << 18
"""A client whose batches have this many input values keeps a core or a GPU busy by itself."""


@dataclass(frozen=True, slots=True, kw_only=True)
class StackedUpdates:
    """The trainings of some clients, in the order of their lanes."""

    deltas: Params
    """For each tensor of the model, the differences in float32, with the clients as the first axis."""
    examples: Sequence[int]
    metrics: Sequence[Metrics]
    epochs: Sequence[Sequence[Metrics]]
    """For each client, the metrics of its epochs, with any over its held-out examples."""
    step_sizes: Sequence[float]


@dataclass(frozen=True, slots=True, kw_only=True)
class _Trained:
    """One client's part of `StackedUpdates`."""

    params: Params
    metrics: Metrics
    epochs: list[Metrics]


@dataclass(frozen=True, slots=True, kw_only=True)
class Lane:
    """One client's input to the group."""

    plan: BatchPlan
    step_size: float
    """The total size of the client's steps if an algorithm corrects them, as Scaffold does; otherwise 0."""
    validate: Validate | None
    """Computes the metrics over the held-out examples after each epoch, if the job asks for them."""
    trained: _Trained | None = None
    """The result, if the client has trained alone or has no examples."""

    @property
    def nbytes(self) -> int:
        """The memory that the client's features take."""
        features = self.plan.examples.x
        stored = getattr(features, "values", features)  # sparse rows store only their entries
        return int(stored.nbytes)


class Group:
    """Trains clients of one round together. A client's update has the same bits whichever others train with it.

    Args:
        trainer: The trainer of any of the clients, whose model is one of `DENSE`.
        params: The round's parameters, from which all clients start.
        config: The settings that all clients share.
    """

    def __init__(self, trainer: BuiltinTrainer, params: Params, config: TrainConfig) -> None:
        self._model, _examples, _class_weights = trainer.problem(params)
        on_gpu = descent_on_gpu(self._model) if trainer.backend == "gpu" else None
        self._params = params
        self._config = config
        self._descent_class = on_gpu or StackedDescent
        model_size = sum(array.size for array in params.values())
        capacity = GPU_VALUES if on_gpu else CACHED_VALUES
        fitting_models = max(capacity // model_size, 1)
        self.width = min(fitting_models, MAX_WIDTH)
        """The number of clients that train at once."""

    def lane(self, trainer: BuiltinTrainer, config: TrainConfig) -> Lane:
        """Return a client's examples and settings. A client with large batches trains here, alone."""
        _model, examples, class_weights = trainer.problem(self._params)
        plan = BatchPlan(examples=examples, class_weights=class_weights, config=config)
        is_corrected = config.correction is not None and len(examples) > 0
        step_size = _step_size(config, len(examples)) if is_corrected else 0.0
        lane = Lane(plan=plan, step_size=step_size, validate=adapter_of(trainer).validation())
        if not len(examples):
            return replace(lane, trained=_Trained(params=self._params, metrics={}, epochs=[]))
        batch_rows = min(len(examples), config.batch_size)
        feature_count = examples.x.shape[1]
        if batch_rows * feature_count >= LARGE_BATCH:
            return replace(lane, trained=self._train_alone(trainer, config))
        return lane

    def train(self, lanes: Sequence[Lane]) -> StackedUpdates:
        """Train the lanes that have no result yet, and return the updates of all."""
        by_position = {position: lane.trained for position, lane in enumerate(lanes) if lane.trained}
        # NumPy need not warn, since the results are checked as a whole.
        with named("training on the GPU"), np.errstate(over="ignore", invalid="ignore", divide="ignore"):
            for positions in _stacks(lanes):
                stack = [lanes[position] for position in positions]
                by_position.update(zip(positions, self._train_stack(stack), strict=True))
            results = [by_position[position] for position in range(len(lanes))]
            deltas = {name: self._deltas(name, results) for name in self._params}
        return StackedUpdates(
            deltas=deltas,
            examples=[len(lane.plan.examples) for lane in lanes],
            metrics=[result.metrics for result in results],
            epochs=[result.epochs for result in results],
            step_sizes=[lane.step_size for lane in lanes],
        )

    def _deltas(self, name: str, results: Sequence[_Trained]) -> Array:
        """Return each client's change of one tensor, in float32, with the clients as the first axis."""
        deltas: Array = np.stack([result.params[name] for result in results]) - self._params[name]
        return deltas.astype(np.float32, copy=False)

    def _train_stack(self, lanes: Sequence[Lane]) -> list[_Trained]:
        """Train the lanes of one of the `_stacks` in a single gradient descent."""
        plans = [lane.plan for lane in lanes]
        # Where the rounding depends on the number of lanes, as in cuBLAS, empty lanes pad the stack to the full width.
        width = self.width if self._descent_class.has_fixed_width else len(lanes)
        corrections = [plan.config.correction for plan in plans]
        corrections += [None] * (width - len(plans))
        descent = self._descent_class(self._model, self._params, self._config, corrections)

        longest = plans[0]
        validate = lanes[0].validate  # a lane that validates is alone in its stack
        pauses = longest.epoch_ends if validate else []
        steps_taken = 0
        chunk_sums = []
        validations: list[dict[str, float]] = []
        for chunk in chunks(plans, width, self._model.dtype, pauses):
            losses, correct = descent.run(chunk, self._config.check_cancelled)
            chunk_sums.append(np.stack([losses, correct, chunk.counts]))
            steps_taken += len(chunk.active)  # it has an entry for each step
            if validate and steps_taken == pauses[len(validations)]:
                validations.append(validate(_params_of_lane(descent.params, position=0)))

        stacked_params = descent.params
        sums = np.concatenate(chunk_sums, axis=1)  # (3, steps, lanes)
        results = []
        for position, plan in enumerate(plans):
            lane_sums = sums[:, : plan.steps, position].copy()
            epochs = self._epoch_metrics(lane_sums, plan.epoch_ends)
            params = _params_of_lane(stacked_params, position)
            metrics = epochs[-1]
            if validate:
                epochs = [epoch | validation for epoch, validation in zip(epochs, validations, strict=True)]
            results.append(_Trained(params=params, metrics=metrics, epochs=epochs))
        return results

    def _epoch_metrics(self, sums: Array, epoch_ends: Sequence[int]) -> list[Metrics]:
        """Return the metrics of each epoch. ``sums`` is ``(3, steps)``: losses, correct answers and rows."""
        epoch_starts = [0, *epoch_ends[:-1]]
        losses, correct, rows = np.add.reduceat(sums, epoch_starts, axis=1)
        mean_losses = (losses / rows).tolist()
        if not self._model.is_classifier:
            return [{"loss": loss} for loss in mean_losses]
        accuracies = (correct / rows).tolist()
        return [{"loss": loss, "accuracy": accuracy} for loss, accuracy in zip(mean_losses, accuracies, strict=True)]

    def _train_alone(self, trainer: BuiltinTrainer, config: TrainConfig) -> _Trained:
        """Train one client with its trainer's ordinary loop."""
        epochs: list[Metrics] = []
        config = config.model_copy(update={"on_epoch": lambda _epoch, metrics: epochs.append(metrics)})
        with named("training on the GPU"):
            update = trainer.train(self._params, config)
        assert update.params is not None
        return _Trained(params=update.params, metrics=dict(update.metrics), epochs=epochs)


def _stacks(lanes: Sequence[Lane]) -> list[list[int]]:
    """Return the positions of the untrained lanes, in lists that can train together, each with the most steps first.

    The lanes of a stack have batches of one length. A lane that validates has to pause after each of its epochs, so it
    gets a stack of its own.
    """
    untrained = [position for position, lane in enumerate(lanes) if lane.trained is None]
    untrained.sort(key=lambda position: lanes[position].plan.steps, reverse=True)
    stacks: dict[tuple[int, int], list[int]] = {}
    for position in untrained:
        lane = lanes[position]
        reserved_for = position if lane.validate else -1  # -1: the stack is open to all lanes
        stacks.setdefault((lane.plan.rows, reserved_for), []).append(position)
    return [stacks[key] for key in sorted(stacks)]


def _params_of_lane(stacked: Params, position: int) -> Params:
    return {name: array[position] for name, array in stacked.items()}
