"""pfl-research's side of the comparisons: ``python -m bench.simulation.pfl_program EXPERIMENT_JSON RESULT_FILE``.

It does no work that an experiment does not need: no evaluation by users, no printed metrics and no checkpoints.
"""

import gzip
import json
import os
import sys
import time
from collections.abc import Callable, Iterator
from dataclasses import replace
from pathlib import Path
from typing import Any

import numpy as np
import torch
from pfl.aggregate.simulate import SimulatedBackend
from pfl.algorithm import FederatedAveraging, NNAlgorithmParams
from pfl.callback.base import TrainingProcessCallback
from pfl.data import FederatedDataset
from pfl.data.dataset import Dataset
from pfl.hyperparam import NNTrainHyperParams
from pfl.metrics import Metrics
from pfl.model.pytorch import PyTorchModel

from bench.simulation import workloads
from bench.simulation.experiment import Experiment

Examples = tuple[Any, Any]


class Classifier(torch.nn.Module):
    """A network with the two methods that pfl requires."""

    def __init__(self, network: Any) -> None:
        super().__init__()
        self.network = network

    def loss(self, inputs: Any, labels: Any) -> Any:
        """Return the mean cross-entropy of a batch."""
        return torch.nn.functional.cross_entropy(self.network(inputs), labels)

    def metrics(self, *_: Any) -> dict[str, Any]:
        """Return no metrics, since users do not evaluate."""
        return {}


class TrainingOnly(FederatedAveraging):
    """FedAvg without the two evaluations per user that pfl makes in its first iteration at any frequency."""

    def get_next_central_contexts(self, *arguments: Any) -> tuple[Any, Any, Any]:
        """Return pfl's contexts with evaluation turned off."""
        contexts, model, metrics = super().get_next_central_contexts(*arguments)
        return contexts and tuple(replace(each, do_evaluation=False) for each in contexts), model, metrics


class Recorder(TrainingProcessCallback):
    """Records the end of each round, and the test accuracy when it is due."""

    def __init__(self, experiment: Experiment, network: Any, test: Callable[[], Examples]) -> None:
        self.ends: list[float] = []
        self.accuracy: dict[int, float] = {}
        self._experiment, self._network, self._test = experiment, network, test

    def after_central_iteration(self, *_: Any, central_iteration: int) -> tuple[bool, Any]:
        """Record a round."""
        self.ends.append(time.time())
        number, last = central_iteration + 1, self._experiment.rounds
        if number == last or number % (self._experiment.evaluate_every or last) == 0:
            inputs, labels = self._test()
            with torch.no_grad():
                batches = workloads.in_test_batches(inputs, labels)
                correct = sum(int((self._network(x).argmax(1) == y).sum()) for x, y in batches)
            self.accuracy[number] = correct / len(labels)
        return False, Metrics()


def run(experiment: Experiment, result: Path) -> None:
    """Train, and write the times and accuracies."""
    is_small = experiment.work == "small"
    selection, shuffling = np.random.default_rng(experiment.seed).spawn(2)
    examples_of, test = (workloads.generate, workloads.held_out) if is_small else _images(experiment, shuffling)
    torch.manual_seed(experiment.seed)
    network = workloads.perceptron(workloads.SMALL if is_small else workloads.MCMAHAN)
    selected = _participants(experiment, selection)
    users = FederatedDataset(lambda client: Dataset(examples_of(client)), lambda: next(selected))
    recorder = Recorder(experiment, network, test)
    # All clients have equally many examples, so pfl's uniform mean is the weighted one.
    TrainingOnly().run(
        NNAlgorithmParams(
            central_num_iterations=experiment.rounds,
            evaluation_frequency=experiment.rounds,
            train_cohort_size=experiment.per_round,
            val_cohort_size=None,
        ),
        SimulatedBackend(training_data=users, val_data=None),
        PyTorchModel(Classifier(network), torch.optim.SGD, torch.optim.SGD(network.parameters(), lr=1.0)),
        NNTrainHyperParams(
            local_batch_size=experiment.batch_size, local_num_epochs=1, local_learning_rate=experiment.learning_rate
        ),
        callbacks=[recorder],
        send_metrics_to_platform=False,
    )
    if os.environ.get("RANK", "0") == "0":
        result.write_text(json.dumps({"ends": recorder.ends, "accuracy": recorder.accuracy}), encoding="utf-8")


def _participants(experiment: Experiment, generator: np.random.Generator) -> Iterator[int]:
    """Yield the clients of round after round. pfl's own random sampler may repeat a client within a round."""
    while True:
        yield from generator.choice(experiment.clients, experiment.per_round, replace=False).tolist()


def _images(
    experiment: Experiment, generator: np.random.Generator
) -> tuple[Callable[[int], Examples], Callable[[], Examples]]:
    """Read and partition the images without fedjob's code, so that the comparison also checks that code."""
    assert experiment.images is not None
    (inputs, labels), test = (_read(Path(experiment.images), part) for part in ("train", "t10k"))
    if experiment.partition == "IID":
        order = generator.permutation(len(labels))
    else:
        order = generator.permutation(np.argsort(labels.numpy(), kind="stable").reshape(2 * experiment.clients, -1))
    rows = order.reshape(experiment.clients, -1)

    def shuffled(client: int) -> Examples:
        # pfl cuts batches in the order given.
        own = torch.from_numpy(generator.permutation(rows[client]))
        return inputs[own], labels[own]

    return shuffled, lambda: test


def _read(folder: Path, part: str) -> Examples:
    def values(name: str, header: int) -> Any:
        return np.frombuffer(
            gzip.decompress((folder / f"{part}-{name}-ubyte.gz").read_bytes()), np.uint8, offset=header
        )

    labels = values("labels-idx1", 8).astype(np.int64)
    pixels = values("images-idx3", 16).reshape(len(labels), -1) / np.float32(255)
    return torch.from_numpy(pixels), torch.from_numpy(labels)


if __name__ == "__main__":
    run(Experiment(**json.loads(sys.argv[1])), Path(sys.argv[2]))
