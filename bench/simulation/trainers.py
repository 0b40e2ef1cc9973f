"""fedjob's side of the comparisons. Both trainers keep the default training loop and a shuffling `DataLoader`."""

from collections.abc import Iterable
from typing import Any, Literal

import torch
from typing_extensions import override

from bench.simulation import workloads
from fedjob_client.torch import TorchTrainer


class Small(TorchTrainer):
    """Trainer of a 64-64-10 network. It generates its examples each time that it is selected."""

    @override
    def make_model(self) -> Any:
        return workloads.perceptron(workloads.SMALL)

    @override
    def make_loader(self, split: Literal["train", "test"], batch_size: int, generator: Any = None) -> Iterable[Any]:
        if split == "test":
            return workloads.in_test_batches(*workloads.held_out())
        examples = torch.utils.data.TensorDataset(*workloads.generate(self.context.index))
        loader: Iterable[Any] = torch.utils.data.DataLoader(examples, batch_size, shuffle=True, generator=generator)
        return loader


class McMahan(TorchTrainer):
    """Trainer of a 784-200-200-10 network on the manifest's data."""

    @override
    def make_model(self) -> Any:
        return workloads.perceptron(workloads.MCMAHAN)

    @override
    def make_loader(self, split: Literal["train", "test"], batch_size: int, generator: Any = None) -> Iterable[Any]:
        if split == "test":
            return workloads.in_test_batches(
                torch.as_tensor(self.data.test.x).float(), torch.as_tensor(self.data.test.y)
            )
        return super().make_loader(split, batch_size, generator)
