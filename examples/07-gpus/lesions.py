"""A small network that tells whether a scan has a bright spot. It knows nothing of fedjob."""
# ruff: noqa: INP001

from collections.abc import Callable

import lightning
import torch
from torch import nn


class Classifier(lightning.LightningModule):
    """One convolution, and the strongest response of each channel."""

    def __init__(self, channels: int, optimizer: Callable[..., torch.optim.Optimizer]) -> None:
        super().__init__()
        self.make_optimizer = optimizer
        self.features = nn.Sequential(nn.Conv2d(1, channels, 3), nn.ReLU())
        self.head = nn.Linear(channels, 2)

    def forward(self, scans: torch.Tensor) -> torch.Tensor:
        """Return the logits of scans with the shape (batch, 1, height, width)."""
        return self.head(self.features(scans).amax((2, 3)))

    def training_step(self, batch: list[torch.Tensor]) -> torch.Tensor:
        """Return the loss of a batch."""
        scans, labels = batch
        return nn.functional.cross_entropy(self(scans), labels)

    def validation_step(self, batch: list[torch.Tensor]) -> None:
        """Log the metrics, which become those of the job."""
        scans, labels = batch
        self.log("val_accuracy", (self(scans).argmax(1) == labels).float().mean())

    def configure_optimizers(self) -> torch.optim.Optimizer:
        """Return the optimizer that the configuration names."""
        return self.make_optimizer(self.parameters())
