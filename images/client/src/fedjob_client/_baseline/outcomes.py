"""Find out how a model has done on each held-out example, without changing its trainer's state."""

import sys
from collections.abc import Callable, Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Any, Final, TypeVar

import numpy as np

from fedjob_client._lifecycle.attributes import unwrapped
from fedjob_client._tables.trainer import TableTrainer
from fedjob_client.builtin import EVALUATION_ROWS, BuiltinTrainer
from fedjob_client.data.dataset import Split
from fedjob_client.errors import TrainerError
from fedjob_client.trainer import Array, Params, Trainer

Result = TypeVar("Result")
_IGNORED: Final = -100
"""The label of a token that is not learned."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Outcomes:
    """Arrays with an entry for each example. They are used only if their means are the trainer's metrics."""

    values: Mapping[str, Array] = field(default_factory=dict)
    """By metric."""
    weights: Array | None = None
    """The tokens of each text."""
    y: Array | None = None
    predicted: Array | None = None
    """Of a classifier: the most probable class."""
    classes: int = 0
    scores: Array | None = None
    """With two classes: the probability of the second."""


def inner_trainer(trainer: Trainer) -> Any:
    """Return the trainer that the job names, without the wrappers for tables and personal layers."""
    return unwrapped(trainer.prepared if isinstance(trainer, TableTrainer) else trainer)


def with_outcomes(trainer: Trainer, params: Params, evaluate: Callable[[], Result]) -> tuple[Result, Outcomes]:
    """Run an evaluation of ``params``, and return its result with the outcomes, as far as they can be seen."""
    inner = inner_trainer(trainer)
    if isinstance(inner, _loaded("fedjob_client.torch._trainer", "TorchTrainer")) and "forward" not in vars(inner):
        watcher = vars(inner)["forward"] = _ForwardWatcher(inner)
        try:
            result = evaluate()
        finally:
            del vars(inner)["forward"]
        return result, _declared(inner) or watcher.outcomes()
    result = evaluate()
    return result, _declared(inner) or _predicted(trainer, params)


def _loaded(module: str, name: str) -> Any:
    """Return a class for `isinstance`, without importing its library."""
    return getattr(sys.modules.get(module), name, ())


def _declared(trainer: Any) -> Outcomes | None:
    given = getattr(trainer, "example_metrics", None)
    if not isinstance(given, Mapping):
        return None
    values = {}
    for name, value in given.items():
        with suppress(TypeError, ValueError, RuntimeError):  # that metric gets no interval
            values[name] = np.array(value, dtype=np.float64).reshape(len(value))
    return Outcomes(values=values)


def _predicted(trainer: Trainer, params: Params) -> Outcomes:
    """Return the outcomes of our trainers whose ``predict`` keeps nothing."""
    inner, sklearn = inner_trainer(trainer), _loaded("fedjob_client.sklearn", "SklearnTrainer")
    if isinstance(inner, BuiltinTrainer):
        preparation = trainer.preparation if isinstance(trainer, TableTrainer) else None
        data, scale = inner.dataset, preparation.scale if preparation else 1.0
    elif isinstance(inner, sklearn) and type(inner).predict is sklearn.predict:
        data, scale = inner.data, 1.0
    else:
        return Outcomes()
    test: Split = data.test
    parts = (np.asarray(test.x[begin : begin + EVALUATION_ROWS]) for begin in range(0, len(test), EVALUATION_ROWS))
    outputs = np.concatenate([trainer.predict(params, part) for part in parts]).astype(np.float64)
    if outputs.ndim == 2 and test.y.dtype.kind == "i":
        return _of_classes(np.log(np.maximum(outputs, 1e-300)), test.y)
    if outputs.shape != test.y.shape:
        return Outcomes()
    return Outcomes(values={"loss": (scale * (outputs - test.y)) ** 2, "accuracy": outputs == test.y}, y=test.y)


def _of_classes(logs: Array, y: Array) -> Outcomes:
    """Return the outcomes for the logarithms of probabilities."""
    classes, predicted = logs.shape[1], logs.argmax(axis=1)
    if len(y) != len(logs) or not 0 <= y.min() <= y.max() < classes:
        return Outcomes()
    values = {"loss": -logs[np.arange(len(y)), y], "accuracy": predicted == y}
    scores = np.exp(logs[:, 1]) if classes == 2 else None
    return Outcomes(values=values, y=y, predicted=predicted, classes=classes, scores=scores)


class _ForwardWatcher:
    """Stands in for ``forward`` of a `TorchTrainer`, and keeps what each batch says about its examples."""

    def __init__(self, trainer: Any) -> None:
        self._trainer, self._forward = trainer, trainer.forward
        self._has_tokens = isinstance(
            trainer, _loaded("fedjob_workloads._finetuning.trainers.language_model", "LanguageModelTrainer")
        )
        self._parts: list[tuple[Array, ...] | None] = []

    def __call__(self, batch: Any) -> Any:
        result, part = self._forward(batch), None
        # A user's outputs may have any form.
        with suppress(AttributeError, IndexError, RuntimeError, TrainerError, TypeError, ValueError):
            part = self._of_texts(batch, *result) if self._has_tokens else self._of_rows(batch, *result)
        self._parts.append(part)
        return result

    def _of_rows(self, batch: Any, outputs: Any, targets: Any) -> tuple[Array, ...] | None:
        from fedjob_client.torch._counting import default_count  # noqa: PLC0415 - imports PyTorch

        if len(outputs) != default_count(batch):  # tokens or pixels, which are not independent
            return None
        outputs = outputs.detach().cpu().double()
        if self._trainer.task == "regression":
            errors = (outputs.reshape(targets.shape) - targets.cpu()) ** 2
            return (errors.reshape(len(errors), -1).mean(1).numpy(),)
        if outputs.ndim != 2 or (targets is not None and (targets.ndim != 1 or targets.is_floating_point())):
            return None
        return outputs.log_softmax(-1).numpy(), np.empty(0, int) if targets is None else targets.cpu().numpy()

    def _of_texts(self, batch: Any, logits: Any, targets: Any) -> tuple[Array, ...]:
        tokens = (batch["labels"][:, 1:] != _IGNORED).sum(1).cpu().numpy()
        losses = logits.float().logsumexp(-1) - logits.gather(1, targets[:, None])[:, 0]
        text = np.repeat(np.arange(len(tokens)), tokens)
        sums = (np.bincount(text, each.cpu().numpy(), len(tokens)) for each in (losses, logits.argmax(-1) == targets))
        return (*(each / np.maximum(tokens, 1) for each in sums), tokens)

    def outcomes(self) -> Outcomes:
        parts = [part for part in self._parts if part is not None]
        if not parts or len(parts) < len(self._parts) or len({part[0].shape[1:] for part in parts}) > 1:
            return Outcomes()
        first, *others = map(np.concatenate, zip(*parts, strict=True))
        if self._has_tokens:
            return Outcomes(values={"loss": first, "accuracy": others[0]}, weights=others[1].astype(np.float64))
        if not others:
            return Outcomes(values={"loss": first})
        is_pretrained = isinstance(
            self._trainer, _loaded("fedjob_workloads._finetuning.trainers.classifier", "Classifier")
        )
        return _of_classes(first, self._trainer.data.test.y if is_pretrained and not len(others[0]) else others[0])
