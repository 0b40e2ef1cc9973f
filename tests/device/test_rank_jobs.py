"""Whole jobs whose client has two ranks: with NCCL on two real cards, and with gloo on the CPU.

The emulated device has no process groups, so only the second kind runs without cards.
"""

import os

import pytest

from fedjob_protocol._runtime.gpu_driver import gpus_of_first_type
from tests.device.conftest import DEVICE
from tests.device.jobs import gpu_job, losses
from tests.support.packings import completed

SCRIPT = """
import torch
from torch import distributed, nn
from fedjob_client import script

device = script.context().device
distributed.init_process_group("nccl" if device.type == "cuda" else "gloo")
examples = script.context().load_data().train
x = torch.tensor(examples.x, dtype=torch.float32, device=device).flatten(1)
y = torch.tensor(examples.y, device=device)
model = nn.parallel.DistributedDataParallel(nn.Linear(64, 10).to(device))
optimizer = torch.optim.SGD(model.parameters(), 0.01)
own = slice(distributed.get_rank(), None, 2)

def validate():
    return {"loss": nn.functional.cross_entropy(model.module(x), y), "num_examples": len(y)}

for epoch in script.rounds(model, evaluate=validate):
    optimizer.zero_grad()
    nn.functional.cross_entropy(model(x[own]), y[own]).backward()
    optimizer.step()
    epoch.report(num_examples=len(y))
"""


@pytest.fixture(params=["nccl", "gloo"])
def places(request, monkeypatch):
    """The devices on which the two ranks have to train."""
    if request.param == "gloo":
        monkeypatch.setenv("CUDA_VISIBLE_DEVICES", "")
        return {"cpu"}
    if DEVICE != "cuda" or len(gpus_of_first_type(os.environ)) < 2:
        pytest.skip("NCCL needs two real cards of one type")
    return {"cuda:0", "cuda:1"}


def test_a_trainer_that_splits_its_batches_learns_as_on_one_device(tmp_path, witness, places):
    file = gpu_job(tmp_path, {"trainer": "trainers:Split", "replicas": 1, "gpus": 2, "device": "Auto"})
    two = completed(file, "two")
    assert witness.devices() == places
    assert witness.all_processes() == 2
    assert losses(two)[-1] < losses(two)[0]
    one = completed(file, "one", "--set", "spec.clientGroups[0].gpus=1")
    assert losses(two) == pytest.approx(losses(one), rel=1e-3)


@pytest.mark.slow
def test_a_script_with_two_processes_learns_and_repeats_its_digest(tmp_path, witness, places):
    (tmp_path / "train.py").write_text(SCRIPT)
    group = {"trainer": "train.py", "replicas": 1, "gpus": 2, "torchrunProcesses": 2, "device": "Auto"}
    file = gpu_job(tmp_path, group, training={})
    run = completed(file, "run")
    assert witness.devices() == places
    assert witness.all_processes() == 2
    assert losses(run)[-1] < losses(run)[0]
    assert completed(file, "again").digests() == run.digests()
