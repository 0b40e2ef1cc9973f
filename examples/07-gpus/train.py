"""Train with Lightning, configured by Hydra. The three marked lines are for fedjob."""
# ruff: noqa: INP001

from pathlib import Path

import hydra
import lightning
import numpy as np
import torch
from omegaconf import DictConfig
from torch.utils.data import DataLoader, TensorDataset

from fedjob_client import script  # 1


def read(file: Path) -> TensorDataset:
    """Return the scans and the labels in a file."""
    with np.load(file) as arrays:
        return TensorDataset(torch.from_numpy(arrays["scans"]), torch.from_numpy(arrays["labels"]))


@hydra.main(version_base="1.3", config_path="conf", config_name="train")
def main(config: DictConfig) -> None:
    """Train on this client's folder."""
    folder = script.context().data_path()  # 2
    training = DataLoader(read(folder / "train.npz"), config.batch_size, shuffle=True)
    validation = DataLoader(read(folder / "test.npz"), config.batch_size)
    trainer = lightning.Trainer(max_epochs=10, devices=1, logger=False, enable_progress_bar=False)
    script.federate(trainer)  # 3
    trainer.fit(hydra.utils.instantiate(config.model), training, validation)


if __name__ == "__main__":
    main()
