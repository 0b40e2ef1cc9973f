"""Fine-tune a pretrained model to tell the job's classes apart.

The trainers for images and for texts inherit from `Classifier`. It replaces the *head*, the last layers of the base,
with a new one that has an output for each class. It also computes metrics and predicted probabilities.
"""

from abc import ABC
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import replace
from itertools import islice
from pathlib import Path
from typing import Any, Final

import numpy as np
import torch
from typing_extensions import override

from fedjob_client._adapter import Adapter
from fedjob_client._gpu import named as gpu_errors
from fedjob_client._models.ranking import class_metrics, class_sums
from fedjob_client.errors import DataError
from fedjob_client.torch._batches import on_device
from fedjob_client.torch._determinism import reproducible
from fedjob_client.trainer import Array, EvalConfig, Metrics, Params
from fedjob_protocol.config import Role
from fedjob_workloads._finetuning.trainers.pretrained import PretrainedTrainer, name_classes, without_nan_filling

HEAD_DEVIATION: Final = 0.02
"""The standard deviation of a new head's weights, as in most models of transformers."""


class Classifier(PretrainedTrainer, ABC):
    """Base of the trainers of ``image-classifier`` and ``text-classifier``."""

    evaluation_sums: Mapping[str, float] | None = None
    """The sums behind the last evaluation, such as ``rows`` and ``correct``. Unlike metrics, they add up over sites."""

    @override
    def _check_data(self) -> None:
        if self.data.num_classes is None:
            raise DataError(f"model {self.context.model.name}: the examples have no class; set data.parameters.label")
        if self.data.num_classes < 2:
            raise DataError(f"model {self.context.model.name}: all examples have one class; add some of another")

    @override
    def _load_config(self, folder: Path) -> Any:
        config = super()._load_config(folder)
        name_classes(config, [str(label) for label in range(self.data.num_classes or 0)])
        config.problem_type = None  # a base for several labels would make a pipeline use sigmoids
        return config

    @override
    def _renew_head(self, model: Any, absent: set[str]) -> list[str]:
        """Reset the output layer, and return the names of all new layers. The base has no weights for ``absent``."""
        heads = self._heads(model)
        layers = (layer for head in heads.values() for layer in head.modules())
        for layer in layers:
            # A base with as many classes as the job has loaded its weights here, but those are for other classes.
            if isinstance(layer, torch.nn.Linear | torch.nn.Conv2d) and len(layer.weight) == self.data.num_classes:
                torch.nn.init.normal_(layer.weight, std=HEAD_DEVIATION)
                if layer.bias is not None:
                    torch.nn.init.zeros_(layer.bias)
        # BERT's pooler lies below the head, but a base that never classified may lack its weights.
        new_poolers = {parameter.rpartition(".")[0] for parameter in absent if ".pooler." in parameter}
        return [*heads, *sorted(new_poolers)]

    def _heads(self, model: Any) -> dict[str, Any]:
        """Return the layers on top of the base, by name."""
        heads = {}
        for name, layer in model.named_children():
            has_weights = next(layer.parameters(), None) is not None
            if has_weights and layer is not model.base_model:
                heads[name] = layer
        return heads

    @override
    def forward(self, batch: Any) -> tuple[Any, Any]:
        inputs = {name: value for name, value in batch.items() if name != "labels"}
        with self._in_base_type():
            return self.model(**inputs).logits, batch.get("labels")

    @override
    def __adapter__(self) -> Adapter:
        return replace(super().__adapter__(), held_out_labels=lambda: self.data.test.y)

    @override
    def evaluate(self, params: Params, config: EvalConfig) -> Metrics:
        """Return loss, accuracy and the other metrics of the built-in classifiers."""
        test = self.data.test
        rows = len(test)
        if rows == 0:
            raise DataError("evaluation: there are no held-out examples")
        log_probabilities = self._log_probabilities(params, self._held_out_batches())
        loss = -float(log_probabilities[np.arange(rows), test.y].sum())
        correct = int((log_probabilities.argmax(1) == test.y).sum())
        metrics = {"loss": loss / rows, "accuracy": correct / rows}
        self.num_test_examples = rows
        self.evaluation_sums = None
        if not np.isfinite(log_probabilities).all():
            return metrics
        self.evaluation_sums = {"rows": rows, "loss": loss, "correct": correct}
        if self.data.num_classes != 2:
            return metrics

        min_cell = 1  # the fewest patients that a reported figure may describe
        if self.context.disclosure and self.context.role is Role.TRAINER:
            min_cell = self.context.disclosure.min_cell
        probabilities = np.exp(log_probabilities)
        self.evaluation_sums = {**self.evaluation_sums, **class_sums(probabilities, test.y, min_cell, test.patients)}
        return metrics | class_metrics(probabilities, test.y, min_cell, test.patients)

    @override
    def predict(self, params: Params, inputs: Iterable[Any]) -> Array:
        """Return the probabilities of the classes, with one row for each image or text."""
        probabilities: Array = np.exp(self._log_probabilities(params, self._batches(inputs)))
        return probabilities

    def _log_probabilities(self, params: Params, batches: Iterable[Any]) -> Array:
        """Return the logarithms of the predicted probabilities, as ``(items, classes)``."""
        with gpu_errors("evaluating on the GPU"), torch.no_grad(), reproducible(), without_nan_filling():
            self.load(params)
            self.model.eval()
            logits = [self._logits(batch).cpu().double() for batch in batches]
        if not logits:
            return np.empty((0, self.data.num_classes or 0))
        log_probabilities: Array = torch.cat(logits).log_softmax(-1).numpy()
        return log_probabilities

    def _logits(self, batch: Any) -> Any:
        logits, _ = self.forward(on_device(self.device, batch))
        return logits

    def _held_out_batches(self) -> Iterable[Any]:
        return self._batches(self.data.test.x)

    def _batches(self, items: Iterable[Any]) -> Iterator[Any]:
        rest = iter(items)
        while some := list(islice(rest, self.evaluation_rows)):
            yield self._batch(some)
