"""A site's script: one epoch of SGD with a small CNN in each round, so a large site also has a large update.

The arguments are the folder with the sites' pictures, and the seed.
"""

import sys
from pathlib import Path
from typing import Any, Final

import numpy as np
import torch
from torch import nn

from fedjob_client import script

BATCH_SIZE: Final = 32
LEARNING_RATE: Final = 0.05


def _network() -> Any:
    return nn.Sequential(
        nn.Conv2d(1, 8, 5, stride=2),
        nn.ReLU(),
        nn.Conv2d(8, 16, 5, stride=2),
        nn.ReLU(),
        nn.Flatten(),
        nn.Linear(256, 128),
        nn.ReLU(),
        nn.Linear(128, 10),
    )


def _take_part(folder: Path, seed: int) -> None:
    with np.load(folder / f"site-{script.context().index}.npz") as file:
        site = {name: torch.from_numpy(array) for name, array in file.items()}
    torch.manual_seed(seed)
    model = _network()

    def loss(pixels: Any, labels: Any) -> Any:
        return nn.functional.cross_entropy(model((pixels.unsqueeze(1) - 33.0) / 78.0), labels.long())

    @torch.no_grad()
    def validate() -> dict[str, float]:
        return {"loss": loss(site["test_pixels"], site["test_labels"]).item(), "num_examples": len(site["test_labels"])}

    for epoch in script.rounds(model, evaluate=validate):
        for batch in torch.randperm(len(site["labels"])).split(BATCH_SIZE):
            model.zero_grad()
            loss(site["pixels"][batch], site["labels"][batch]).backward()
            with torch.no_grad():  # torch.optim takes seconds to import
                for parameter in model.parameters():
                    parameter.sub_(parameter.grad, alpha=LEARNING_RATE)
        epoch.report(num_examples=len(site["labels"]))


if __name__ == "__main__":
    _take_part(Path(sys.argv[1]), int(sys.argv[2]))
