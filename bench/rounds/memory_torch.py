"""The PyTorch trainer of ``client-memory``."""

from collections.abc import Iterable
from typing import Any

import torch
from typing_extensions import override

from bench.rounds.memory_loops import torch_batches, torch_model
from fedjob_client.torch import TorchTrainer
from fedjob_client.trainer import TrainConfig


class Layers(TorchTrainer):
    """Trains with the default loop."""

    @override
    def make_model(self) -> Any:
        return torch_model(int(self.context.model.parameters["layers"]))

    @override
    def make_loader(self, split: str, batch_size: int, generator: Any = None) -> Iterable[Any]:
        return torch_batches()

    @override
    def make_optimizer(self, parameters: Iterable[Any], config: TrainConfig) -> Any:
        """Use PyTorch's own SGD, whose imports take memory in the plain loop too."""
        return getattr(torch.optim, config.optimizer.name)(parameters, lr=config.learning_rate)
