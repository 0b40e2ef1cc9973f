"""Find out how a model has done on each held-out example, without changing its trainer's state.

A trainer's ``evaluate`` returns only means, but the intervals and curves of ``training.localBaseline`` need the outcome
of each example. A trainer may declare them as ``example_metrics``. Otherwise they are read from the calls of a
`TorchTrainer`'s ``forward``, or computed with ``predict`` for built-in models and scikit-learn.
"""

import sys
from collections.abc import Callable, Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Any, TypeVar

import numpy as np

from fedjob_client._adapter import adapter_of
from fedjob_client._training.torch_lookup import is_torch_trainer
from fedjob_client._training.wrappers import current_preparation, inner_trainer
from fedjob_client.builtin import EVALUATION_ROWS, BuiltinTrainer
from fedjob_client.data.dataset import Split
from fedjob_client.errors import TrainerError
from fedjob_client.trainer import Array, Params, Trainer

Result = TypeVar("Result")


@dataclass(frozen=True, slots=True, kw_only=True)
class Outcomes:
    """Arrays with an entry for each example. They are used only if their means are the trainer's metrics."""

    values: Mapping[str, Array] = field(default_factory=dict)
    """The value of each example, by metric."""
    weights: Array | None = None
    """The weight of each example in the means, such as the tokens of a text."""
    y: Array | None = None
    predicted: Array | None = None
    """The class that a classifier finds most probable."""
    classes: int = 0
    scores: Array | None = None
    """With two classes: the probability of the second."""


def with_outcomes(trainer: Trainer, params: Params, evaluate: Callable[[], Result]) -> tuple[Result, Outcomes]:
    """Run an evaluation of ``params``, and return its result with the outcomes, as far as they can be seen."""
    inner = inner_trainer(trainer)
    if is_torch_trainer(inner) and "forward" not in vars(inner):
        watcher = _ForwardWatcher(inner)
        vars(inner)["forward"] = watcher  # hides the method of the class during this evaluation
        try:
            result = evaluate()
        finally:
            del vars(inner)["forward"]
        return result, _declared(inner) or watcher.outcomes()
    result = evaluate()
    return result, _declared(inner) or _predicted(trainer, params)


def _declared(trainer: Any) -> Outcomes | None:
    declared = getattr(trainer, "example_metrics", None)
    if not isinstance(declared, Mapping):
        return None
    values = {}
    for name, value in declared.items():
        with suppress(TypeError, ValueError, RuntimeError):  # that metric gets no interval
            values[name] = np.array(value, dtype=np.float64).reshape(len(value))
    return Outcomes(values=values)


def _predicted(trainer: Trainer, params: Params) -> Outcomes:
    """Predict the held-out examples again, if the trainer is one of ours, whose ``predict`` changes no state."""
    inner = inner_trainer(trainer)
    # If the adapter has not been imported, no trainer has its class, and nothing is an instance of ``()``.
    sklearn_class: Any = getattr(sys.modules.get("fedjob_client.sklearn"), "SklearnTrainer", ())
    if isinstance(inner, BuiltinTrainer):
        preparation = current_preparation(trainer)
        data = inner.dataset
        scale = preparation.scale if preparation else 1.0  # back to the label's own unit
    elif isinstance(inner, sklearn_class) and type(inner).predict is sklearn_class.predict:
        data = inner.data
        scale = 1.0
    else:
        return Outcomes()
    test: Split = data.test
    parts = (np.asarray(test.x[begin : begin + EVALUATION_ROWS]) for begin in range(0, len(test), EVALUATION_ROWS))
    outputs = np.concatenate([trainer.predict(params, part) for part in parts]).astype(np.float64)
    are_probabilities = outputs.ndim == 2 and test.y.dtype.kind == "i"
    if are_probabilities:
        return _of_classes(np.log(np.maximum(outputs, 1e-300)), test.y)
    if outputs.shape != test.y.shape:
        return Outcomes()
    return Outcomes(values={"loss": (scale * (outputs - test.y)) ** 2, "accuracy": outputs == test.y}, y=test.y)


def _of_classes(logs: Array, y: Array) -> Outcomes:
    """Return the outcomes for the logarithms of probabilities."""
    classes = logs.shape[1]
    predicted = logs.argmax(axis=1)
    if len(y) != len(logs) or not 0 <= y.min() <= y.max() < classes:
        return Outcomes()
    values = {"loss": -logs[np.arange(len(y)), y], "accuracy": predicted == y}
    scores = np.exp(logs[:, 1]) if classes == 2 else None
    return Outcomes(values=values, y=y, predicted=predicted, classes=classes, scores=scores)


class _ForwardWatcher:
    """Stands in for ``forward`` of a `TorchTrainer`, and keeps what each batch says about its examples."""

    def __init__(self, trainer: Any) -> None:
        self._trainer = trainer
        self._forward = trainer.forward
        self._adapter = adapter_of(trainer)
        self._parts: list[tuple[Array, ...] | None] = []

    def __call__(self, batch: Any) -> Any:
        result = self._forward(batch)
        part = None
        # A user's outputs may have any form.
        with suppress(AttributeError, IndexError, RuntimeError, TrainerError, TypeError, ValueError):
            part = (self._adapter.example_outcomes or self._of_rows)(batch, *result)
        self._parts.append(part)
        return result

    def _of_rows(self, batch: Any, outputs: Any, targets: Any) -> tuple[Array, ...] | None:
        """Return a batch's squared errors, or its log-probabilities and labels; ``None`` for other outputs."""
        from fedjob_client.torch._counting import default_count  # noqa: PLC0415 - imports PyTorch

        if len(outputs) != default_count(batch):  # tokens or pixels, which are not independent
            return None
        outputs = outputs.detach().cpu().double()
        if self._trainer.task == "regression":
            errors = (outputs.reshape(targets.shape) - targets.cpu()) ** 2
            return (errors.reshape(len(errors), -1).mean(1).numpy(),)
        if outputs.ndim != 2:
            return None
        if targets is None:
            return outputs.log_softmax(-1).numpy(), np.empty(0, int)
        are_class_indices = targets.ndim == 1 and not targets.is_floating_point()
        if not are_class_indices:
            return None
        return outputs.log_softmax(-1).numpy(), targets.cpu().numpy()

    def outcomes(self) -> Outcomes:
        """Join the batches. The result is empty unless all of them were understood, and have the same shape."""
        parts = [part for part in self._parts if part is not None]
        if not parts or len(parts) < len(self._parts) or len({part[0].shape[1:] for part in parts}) > 1:
            return Outcomes()
        columns = [np.concatenate(column) for column in zip(*parts, strict=True)]
        if self._adapter.example_outcomes:
            losses, accuracies, weights = columns
            return Outcomes(values={"loss": losses, "accuracy": accuracies}, weights=weights.astype(np.float64))
        if len(columns) == 1:
            (squared_errors,) = columns
            return Outcomes(values={"loss": squared_errors})
        log_probabilities, labels = columns
        if not len(labels) and self._adapter.held_out_labels:
            labels = self._adapter.held_out_labels()
        return _of_classes(log_probabilities, labels)
