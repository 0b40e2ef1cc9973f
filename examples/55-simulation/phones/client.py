"""A trainer for phones that recognise ten gestures. Each phone generates its data from its index."""

from typing import Literal

import torch
from torch import nn
from torch.utils.data import DataLoader, TensorDataset

from fedjob_client.torch import TorchTrainer

SENSORS = 32
GESTURES = 10
PATTERNS = torch.randn(GESTURES, SENSORS, generator=torch.Generator().manual_seed(0))


def recordings(seed: int, gestures: int, count: int) -> TensorDataset:
    """Return noisy recordings of a random choice of gestures."""
    random = torch.Generator().manual_seed(seed)
    used = torch.randperm(GESTURES, generator=random)[:gestures]
    labels = used[torch.randint(gestures, (count,), generator=random)]
    return TensorDataset(PATTERNS[labels] + 1.5 * torch.randn(count, SENSORS, generator=random), labels)


class GestureNet(TorchTrainer):
    """Trainer of one phone. Phones share a process, and job.yaml declares that they keep no state."""

    def make_model(self) -> nn.Module:
        """Create the network. PyTorch is seeded with the job's seed."""
        return nn.Sequential(nn.Linear(SENSORS, 64), nn.ReLU(), nn.Linear(64, GESTURES))

    def make_loader(
        self, split: Literal["train", "test"], batch_size: int, generator: torch.Generator | None = None
    ) -> DataLoader:
        """Return the batches of this phone, whose owner uses only two gestures. The test set has all ten."""
        if split == "test":
            return DataLoader(recordings(seed=1, gestures=GESTURES, count=1000), batch_size=1000)
        own = recordings(seed=2 + self.context.index, gestures=2, count=40)
        return DataLoader(own, batch_size, shuffle=True, generator=generator)
