"""A real job of a `TorchTrainer` with ``training.vectorize``."""

import pytest

from tests.support.packings import completed, packed_job

pytestmark = pytest.mark.slow
NET = """
import os
from pathlib import Path

from torch import nn
from fedjob_client.torch import TorchTrainer
from fedjob_protocol._user_code.workspace import with_users_paths

FUSE = Path(with_users_paths(__file__)).with_name("fuse")

class Module(nn.Module):
    def __init__(self):
        super().__init__()
        self.hidden = nn.Sequential(nn.Linear(64, 17), nn.BatchNorm1d(17), nn.GELU(), nn.Dropout(0.2))
        self.head = nn.Linear(17, 10)

    def forward(self, x):
        return self.head(self.hidden(x))

class Net(TorchTrainer):
    def make_model(self):
        return Module()

    def make_loader(self, split, batch_size, generator=None):
        if self.context.index == 4 and batch_size > 1 and FUSE.exists():
            if not FUSE.read_text():  # in its second training
                FUSE.unlink()
                os._exit(137)
            FUSE.write_text("")
        return super().make_loader(split, batch_size, generator)
"""


def test_the_digests_depend_on_neither_the_packing_nor_a_host_that_dies(tmp_path):
    (tmp_path / "net.py").write_text(NET, encoding="utf-8")
    training = {"vectorize": True, "batchSize": 8, "optimizer": {"parameters": {"momentum": 0.5}}}
    whole = completed(packed_job(tmp_path, 40, 40, "net:Net", training=training), "whole")
    (tmp_path / "fuse").write_text("lit", encoding="utf-8")
    killed = completed(packed_job(tmp_path, 40, 23, "net:Net", training=training), "killed")
    assert not (tmp_path / "fuse").exists()
    assert [len(record.contributors) for record in killed.rounds()[1:]] == [40] * 3
    assert killed.digests() == whole.digests()
