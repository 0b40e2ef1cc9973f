"""The state of a trainer that holds a `TorchTrainer`, stored when the private attributes of that had other names.

The release wrote its folder in ``tests/data/client_states`` with ``train(HoldingTorch, folder, 1)``.
"""

import shutil

import torch

from fedjob_client.torch import TorchTrainer
from tests.support.repository import ROOT
from tests.unit.client.lifecycle.test_released_attributes import Holding, train


class Net(TorchTrainer):
    task = "regression"

    def __init__(self, context):
        super().__init__(context)
        self.rows = self.data.train.x  # stored as a position behind our attributes
        self._buffers = "the user's"

    def make_model(self):
        return torch.nn.Linear(self.data.train.x.shape[1], 1)

    def fit(self, config):
        assert self._buffers == "the user's"
        assert not [name for name in vars(self) if name.startswith("_fedjob_")]
        return super().fit(config)


class HoldingTorch(Holding):
    def __init__(self, context):
        self.inner = Net(context)
        self.inner.calls = 0


def test_a_released_state_continues_like_a_current_one(tmp_path):
    shutil.copytree(ROOT / "tests/data/client_states/0.5.0/HoldingTorch", tmp_path / "released")
    train(HoldingTorch, tmp_path / "current", 1)
    expected = train(HoldingTorch, tmp_path / "current", 2)
    assert train(HoldingTorch, tmp_path / "released", 2) == expected
    assert train(HoldingTorch, tmp_path / "empty", 2) != expected
