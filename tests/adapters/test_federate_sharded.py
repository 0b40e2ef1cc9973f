"""`script.federate` with a model that its trainer shards gives the updates of DistributedDataParallel."""

import pytest
from safetensors.numpy import load_file

from tests.adapters.test_sharded_scripts import assert_close
from tests.adapters.tiny_bases import write_base
from tests.support.script_clients import script_clients

pytestmark = [pytest.mark.slow, pytest.mark.timeout(600)]

TRANSFORMERS = """\
import os, sys, torch, transformers as hf
from fedjob_client import script

base, output, way = sys.argv[1:]
layout = {"distributed_config": {"fsdp_size": int(os.environ["WORLD_SIZE"])}} if way == "sharded" else {}
model = hf.AutoModelForCausalLM.from_pretrained(base, **layout)
tokens = torch.randint(5, 20, (16, 6), generator=torch.Generator().manual_seed(0))
rows = [{"input_ids": row, "labels": row} for row in tokens]
settings = {"per_device_train_batch_size": 2, "learning_rate": 0.01, "adam_epsilon": 0.01, "save_strategy": "no"}
args = hf.TrainingArguments(output, use_cpu=True, disable_tqdm=True, gradient_accumulation_steps=2, **settings)
trainer = hf.Trainer(model, args, train_dataset=rows, eval_dataset=rows[:4])
script.federate(trainer)
trainer.train()
"""
LIGHTNING = """\
import sys, lightning, torch
from lightning.pytorch.strategies import ModelParallelStrategy
from torch.distributed.fsdp import fully_shard
from fedjob_client import script

_, output, way = sys.argv[1:]

class Net(lightning.LightningModule):
    def __init__(self):
        super().__init__()
        self.layers = torch.nn.Sequential(torch.nn.Linear(3, 5), torch.nn.Tanh(), torch.nn.Linear(5, 1))
    def configure_model(self):
        if way == "sharded":
            fully_shard(self.layers, mesh=self.device_mesh["data_parallel"])
    def training_step(self, rows):
        return (self.layers(rows[:, :3]) - rows[:, 3:]).square().mean()
    def validation_step(self, rows):
        self.log("val_loss", self.training_step(rows), sync_dist=True, batch_size=2)
    def configure_optimizers(self):
        return torch.optim.AdamW(self.parameters(), 0.01, eps=0.01)

loader = torch.utils.data.DataLoader(torch.randn(16, 4), 2)
strategy = ModelParallelStrategy(data_parallel_size=2, tensor_parallel_size=1) if way == "sharded" else "ddp"
trainer = lightning.Trainer(
    accelerator="cpu", devices=2, strategy=strategy, max_epochs=3, default_root_dir=output, enable_progress_bar=False
)
script.federate(trainer)
trainer.fit(Net(), loader, loader)
"""


def arguments(folder, way):
    return [str(folder / "base"), str(folder / "output"), way]


@pytest.mark.parametrize("text", [TRANSFORMERS, LIGHTNING], ids=["transformers", "Lightning"])
def test_a_sharding_trainer_gives_the_updates_of_replicas_and_survives_a_restart(tmp_path, tmp_path_factory, text):
    write_base("llama", tmp_path / "base")
    with script_clients(tmp_path_factory.mktemp("replicas")) as start:
        replicas = start(text, torchrunProcesses=2, args=arguments(tmp_path, "replicas"))
        expected = [replicas.train(number).delta for number in (1, 2)]
        loss = replicas.evaluate(2)["loss"]
    assert max(abs(array).max() for array in expected[1].values()) > 1e-3
    with script_clients(tmp_path) as start:
        client = start(text, torchrunProcesses=2, args=arguments(tmp_path, "sharded"))
        assert client.trainer.ready.model.is_sharded
        assert_close(client.base, replicas.base, 0)
        assert_close(client.train(1).delta, expected[0])
        assert_close(client.train(2).delta, expected[1])
        assert client.evaluate(2)["loss"] == pytest.approx(loss)
        third = client.bits(3)
        client.job.discard_trainer()
        assert client.bits(3) == third


def test_a_script_with_fully_shard_saves_its_model_for_transformers(tmp_path):
    write_base("llama", tmp_path / "base")
    text = """\
import sys, torch, transformers
from torch.distributed.fsdp import fully_shard
from fedjob_client import script

torch.distributed.init_process_group("gloo")
model = transformers.AutoModelForCausalLM.from_pretrained(sys.argv[1], dtype=torch.float32)
fully_shard(model, mesh=torch.distributed.init_device_mesh("cpu", (torch.distributed.get_world_size(),)))
list(script.rounds(model))
"""
    with script_clients(tmp_path) as start:
        client = start(text, torchrunProcesses=1, args=arguments(tmp_path, "sharded"))
        params = {name: array + 1 for name, array in client.base.items()}
        client.trainer.save_pretrained(params, str(tmp_path / "saved"))
    assert_close(load_file(tmp_path / "saved/model.safetensors"), params, 0)
