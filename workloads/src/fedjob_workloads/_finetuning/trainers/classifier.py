"""A new head for the job's classes, its metrics and its predictions."""

from abc import ABC
from collections.abc import Iterable, Iterator, Mapping
from itertools import islice
from pathlib import Path
from typing import Any, Final

import numpy as np
import torch
from typing_extensions import override

from fedjob_client._gpu import named
from fedjob_client._models.ranking import class_metrics, class_sums
from fedjob_client.errors import DataError
from fedjob_client.torch._trainer import on_device, reproducible
from fedjob_client.trainer import Array, EvalConfig, Metrics, Params
from fedjob_protocol.config import Role
from fedjob_workloads._finetuning.trainers.pretrained import PretrainedTrainer, name_classes, unfilled

HEAD_DEVIATION: Final = 0.02
"""Of the initial weights of a head, as in most models of transformers."""


class Classifier(PretrainedTrainer, ABC):
    """Base of the trainers of ``image-classifier`` and ``text-classifier``."""

    evaluation_sums: Mapping[str, float] | None = None
    """The sums behind the last evaluation, see `fedjob_protocol._numerics.scores`."""

    @override
    def _check_data(self) -> None:
        if self.data.num_classes is None:
            raise DataError(f"model {self.context.model.name}: the examples have no class; set data.parameters.label")
        if self.data.num_classes < 2:
            raise DataError(f"model {self.context.model.name}: all examples have one class; add some of another")

    @override
    def _load_config(self, folder: Path) -> Any:
        config = super()._load_config(folder)
        name_classes(config, [str(at) for at in range(self.data.num_classes or 0)])
        config.problem_type = None  # a base for several labels would make a pipeline use sigmoids
        return config

    @override
    def _renew_head(self, model: Any, absent: set[str]) -> list[str]:
        heads = self._heads(model)
        for layer in (layer for head in heads.values() for layer in head.modules()):
            # Also if the base has as many classes as the job: they are other ones.
            if isinstance(layer, torch.nn.Linear | torch.nn.Conv2d) and len(layer.weight) == self.data.num_classes:
                torch.nn.init.normal_(layer.weight, std=HEAD_DEVIATION)
                if layer.bias is not None:
                    torch.nn.init.zeros_(layer.bias)
        return [*heads, *sorted({key.rpartition(".")[0] for key in absent if ".pooler." in key})]

    def _heads(self, model: Any) -> dict[str, Any]:
        """Return the layers on top of the base, by name."""
        children = model.named_children()
        return {name: layer for name, layer in children if layer is not model.base_model and [*layer.parameters()]}

    @override
    def forward(self, batch: Any) -> tuple[Any, Any]:
        inputs = {name: value for name, value in batch.items() if name != "labels"}
        return self.model(**inputs).logits, batch.get("labels")

    @override
    def evaluate(self, params: Params, config: EvalConfig) -> Metrics:
        """Return loss, accuracy and the other metrics of the built-in classifiers."""
        test, disclosure = self.data.test, self.context.disclosure
        if len(test) == 0:
            raise DataError("evaluation: there are no held-out examples")
        logs = self._log_probabilities(params, test.x)
        loss, correct = -float(logs[np.arange(len(test)), test.y].sum()), int((logs.argmax(1) == test.y).sum())
        metrics = {"loss": loss / len(test), "accuracy": correct / len(test)}
        self.num_test_examples, self.evaluation_sums = len(test), None
        if not np.isfinite(logs).all():
            return metrics
        self.evaluation_sums = {"rows": len(test), "loss": loss, "correct": correct}
        if self.data.num_classes != 2:
            return metrics
        min_cell = disclosure.min_cell if disclosure and self.context.role is Role.TRAINER else 1
        self.evaluation_sums = {**self.evaluation_sums, **class_sums(np.exp(logs), test.y, min_cell, test.patients)}
        return metrics | class_metrics(np.exp(logs), test.y, min_cell, test.patients)

    @override
    def predict(self, params: Params, inputs: Iterable[Any]) -> Array:
        """Return the probabilities of the classes, with one row for each picture or text."""
        found: Array = np.exp(self._log_probabilities(params, inputs))
        return found

    def _log_probabilities(self, params: Params, items: Iterable[Any]) -> Array:
        with named("evaluating on the GPU"), torch.no_grad(), reproducible(), unfilled():
            self.load(params)
            self.model.eval()
            parts = [self._logits(batch).cpu().double() for batch in _batches(items, self.evaluation_rows)]
        found: Array = torch.cat(parts).log_softmax(-1).numpy() if parts else np.empty((0, self.data.num_classes or 0))
        return found

    def _logits(self, items: list[Any]) -> Any:
        return self.forward(on_device(self.device, self._batch(items)))[0]


def _batches(items: Iterable[Any], size: int) -> Iterator[list[Any]]:
    rest = iter(items)
    while batch := list(islice(rest, size)):
        yield batch
