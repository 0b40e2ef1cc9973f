"""A script with `fully_shard` and one rank, in this process. `test_sharded_scripts` has several."""

from functools import partial

import pytest
import torch
from torch import nn
from torch.distributed.fsdp import fully_shard

from fedjob_client import script
from fedjob_client.errors import ScriptFaultError
from fedjob_client.script import _transfer
from tests.adapters.driven_scripts import OneClientJob


@pytest.fixture(autouse=True)
def _one_rank(monkeypatch):
    monkeypatch.setattr(_transfer, "BLOCK_BYTES", 32)
    monkeypatch.setenv("GLOO_SOCKET_IFNAME", "lo")
    torch.distributed.init_process_group("gloo", store=torch.distributed.HashStore(), rank=0, world_size=1)
    yield
    torch.distributed.destroy_process_group()


def train(*, is_sharded=True, dtype=torch.float32, evaluates_average=False):
    torch.manual_seed(0)
    model = nn.Sequential(nn.Embedding(7, 4), nn.Linear(4, 4), nn.Linear(4, 7)).to(dtype)
    model[2].weight = model[0].weight
    if is_sharded:
        for part in (model[1], model):
            fully_shard(part, mesh=torch.distributed.init_device_mesh("cpu", (1,)))
    parameters = list(model.parameters())
    optimizer = torch.optim.AdamW(parameters, 0.1)
    average = [item.detach().clone() + 1 for item in parameters]

    def loss():
        rows = torch.randint(7, (5,))
        return nn.functional.cross_entropy(model(rows), rows)

    def evaluate():
        for item, mean in zip(parameters, average if evaluates_average else (), strict=False):
            item.copy_(mean)
        return {"loss": loss().item(), "num_examples": 5}

    for epoch in script.rounds(model, keep=[optimizer, average], evaluate=evaluate):
        for step in range(3):
            loss().backward()
            if step < 2:  # the last gradient waits for the next round
                optimizer.step()
                optimizer.zero_grad()
        epoch.report(5)


@pytest.mark.parametrize("dtype", [torch.float32, torch.bfloat16, torch.float64])
def test_shards_give_the_bits_of_a_whole_model_despite_restarts(tmp_path, dtype):
    whole = OneClientJob(share=0.5).run(partial(train, is_sharded=False, dtype=dtype), "t1 t2 t3 e3")
    sharded = OneClientJob(share=0.5, tensor_folder=tmp_path / "tensors")
    sharded.run(partial(train, dtype=dtype), "e0 t1 t1 e1 t2").run(partial(train, dtype=dtype), "t2 t3 t3 e3")
    assert sharded.outcome() == whole.outcome()
    assert sharded.evaluations[3].metrics == whole.evaluations[3].metrics
    rounds = sorted(file.name.split(".")[1] for file in (tmp_path / "tensors").iterdir())
    assert rounds == ["1", "2", "2", "3", "3"]  # the unchanged average; the optimizer and the gradients of two rounds


def test_an_evaluation_of_other_shards_is_refused(tmp_path):
    with pytest.raises(ScriptFaultError, match="the model with other values"):
        OneClientJob(tensor_folder=tmp_path).run(partial(train, evaluates_average=True), "t1 e1")
