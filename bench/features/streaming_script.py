"""A script with Lightning that trains on an endless stream. Its argument is the number of steps."""

import sys
from collections.abc import Iterator
from typing import Any

import lightning
import torch
from torch.utils.data import DataLoader, IterableDataset

from fedjob_client import script

WIDTH = 32


class Rows(IterableDataset[torch.Tensor]):
    """Random rows, the same in each pass."""

    def __iter__(self) -> Iterator[torch.Tensor]:
        generator = torch.Generator().manual_seed(0)
        while True:
            yield torch.randn(WIDTH, generator=generator)


class Autoencoder(lightning.LightningModule):
    """One layer that learns to copy its input."""

    def __init__(self) -> None:
        super().__init__()
        self.layer = torch.nn.Linear(WIDTH, WIDTH)

    def training_step(self, batch: torch.Tensor) -> torch.Tensor:
        """Return the loss."""
        return torch.nn.functional.mse_loss(self.layer(batch), batch)

    def configure_optimizers(self) -> Any:
        """Return Adam."""
        return torch.optim.Adam(self.parameters(), 0.01)


if __name__ == "__main__":
    trainer = lightning.Trainer(max_steps=int(sys.argv[1]), devices=1, logger=False, enable_progress_bar=False)
    script.federate(trainer)
    trainer.fit(Autoencoder(), DataLoader(Rows(), 16))
