"""Whole jobs with what only a real card has: bfloat16 kernels, Triton, CUDA graphs and NCCL."""

import re

import pytest

from tests.adapters.tiny_bases import write_base
from tests.device.conftest import DEVICE
from tests.device.jobs import assert_learned_on_gpu, gpu_job, warnings_of
from tests.support.packings import completed
from tests.support.repository import ROOT

pytestmark = pytest.mark.skipif(DEVICE != "cuda", reason="needs a real card")

ONE_RANK = {"gpus": 1, "torchrunProcesses": 1}
DECODER = """
import os, pathlib, signal, sys
import torch
from torch import distributed, nn
from torch.distributed.fsdp import MixedPrecisionPolicy, fully_shard
from fedjob_client import script

order, way = pathlib.Path(sys.argv[1]), sys.argv[2]
client = script.context()
device = client.device

class Decoder(nn.Module):
    def __init__(self):
        super().__init__()
        self.embed = nn.Embedding(64, 128)
        self.project = nn.Linear(128, 384)
        self.predict = nn.Sequential(nn.LayerNorm(128), nn.Dropout(0.1), nn.Linear(128, 64))

    def forward(self, tokens):
        hidden = self.embed(tokens[:, :-1])
        parts = [part.unflatten(-1, (2, 64)).transpose(1, 2) for part in self.project(hidden).chunk(3, -1)]
        hidden = hidden + nn.functional.scaled_dot_product_attention(*parts, is_causal=True).transpose(1, 2).flatten(2)
        return nn.functional.cross_entropy(self.predict(hidden).float().flatten(0, 1), tokens[:, 1:].flatten())

forward = model = Decoder().to(device)
if way in ("default", "reduce-overhead"):
    forward = torch.compile(model, mode=way)
elif way in ("nccl", "gloo"):
    distributed.init_process_group(way)
    forward = model = nn.parallel.DistributedDataParallel(model)
elif way == "sharded":
    distributed.init_process_group("nccl")
    fully_shard(model, mp_policy=MixedPrecisionPolicy(torch.bfloat16, torch.float32))
optimizer = torch.optim.AdamW(model.parameters(), 0.003, fused=True)

def loss_of(starts):
    with torch.autocast(device.type, torch.bfloat16):
        return forward((starts + torch.arange(513, device=device)) % 64)

def validate():
    return {"loss": loss_of(torch.arange(8, device=device)[:, None]).item(), "num_examples": 8}

for epoch in script.rounds(model, keep=[optimizer], evaluate=validate):
    for step in range(6):
        optimizer.zero_grad()
        loss_of(torch.randint(64, (8, 1), device=device)).backward()
        optimizer.step()
        if (client.index, epoch.number, step, os.environ.get("RANK", "0")) == (1, 2, 3, "0") and order.exists():
            order.unlink()
            os.kill(os.getpid(), signal.SIGKILL)
    epoch.report(num_examples=48)
"""
TRANSFORMERS = """
import os, pathlib, signal, sys
import torch, transformers as hf
from fedjob_client import script

order, way = pathlib.Path(sys.argv[1]), sys.argv[2]

class Kill(hf.TrainerCallback):
    def on_step_end(self, args, state, control, **_):
        if (script.context().index, state.global_step) == (1, 6) and order.exists():
            order.unlink()
            os.kill(os.getpid(), signal.SIGKILL)

ways = {"bf16": {"bf16": True}, "fp16": {"fp16": True}}
ways["fsdp"] = {"bf16": True, "fsdp": "full_shard", "fsdp_config": {"version": 2}}
rows = [{"input_ids": row, "labels": row} for row in 5 + (torch.arange(16)[:, None] + torch.arange(8)) % 15]
args = hf.TrainingArguments("output", per_device_train_batch_size=4, learning_rate=0.01, disable_tqdm=True, **ways[way])
model = hf.AutoModelForCausalLM.from_pretrained(order.with_name("base"))
trainer = hf.Trainer(model, args, train_dataset=rows, eval_dataset=rows, callbacks=[Kill()])
script.federate(trainer)
trainer.train()
"""
LIGHTNING = """
import os, pathlib, signal, sys
import lightning, torch
from fedjob_client import script

order, way = pathlib.Path(sys.argv[1]), sys.argv[2]

class Net(lightning.LightningModule):
    def __init__(self):
        super().__init__()
        self.read, self.predict = torch.nn.LSTM(1, 16, batch_first=True), torch.nn.Linear(16, 1)
    def loss(self, rows):
        return (self.predict(self.read(rows[..., None])[0][:, -1]) - 1 - rows[:, -1:]).square().mean()
    def training_step(self, rows):
        if (script.context().index, self.global_step) == (1, 6) and order.exists():
            order.unlink()
            os.kill(os.getpid(), signal.SIGKILL)
        return self.loss(rows)
    def validation_step(self, rows):
        self.log("val_loss", self.loss(rows), batch_size=4)
    def configure_optimizers(self):
        return torch.optim.AdamW(self.parameters(), 0.01)

loader = torch.utils.data.DataLoader(torch.randn(16, 5, generator=torch.Generator().manual_seed(0)), 4)
trainer = lightning.Trainer(max_epochs=3, precision=way, enable_progress_bar=False)
script.federate(trainer)
trainer.fit(Net(), loader, loader)
"""


def assert_a_kill_changes_nothing(folder, source, way, group):
    order = folder / "kill"
    (folder / "train.py").write_text(source)
    file = gpu_job(folder, {"trainer": "train.py", "args": [str(order), way]} | group, rounds=3, training={}, data=None)
    undisturbed = completed(file, "undisturbed")
    order.touch()
    killed = completed(file, "killed")
    assert not order.exists()
    assert_learned_on_gpu(killed)
    assert warnings_of(undisturbed) == []
    assert killed.digests() == undisturbed.digests()


def test_the_job_of_the_readme_trains_on_the_card(tmp_path, witness):
    readme = (ROOT / "README.md").read_text(encoding="utf-8")
    (tmp_path / "job.yaml").write_text(re.search(r"```yaml\n(.*?)```", readme, re.DOTALL)[1])
    run = completed(tmp_path / "job.yaml", "run")
    assert_learned_on_gpu(run)
    assert run.rounds()[-1].metrics["accuracy"] > 0.95
    assert completed(tmp_path / "job.yaml", "again").digests() == run.digests()


@pytest.mark.parametrize(
    ("way", "group"),
    [
        ("eager", {}),
        ("default", {}),
        ("reduce-overhead", {}),
        ("nccl", ONE_RANK),
        ("sharded", ONE_RANK),
        ("gloo", {"gpus": 1, "torchrunProcesses": 2}),  # NCCL refuses two ranks on one card
    ],
    ids=lambda value: value if isinstance(value, str) else "",
)
def test_a_decoder_in_bfloat16_keeps_its_digest_after_a_kill(tmp_path, way, group):
    assert_a_kill_changes_nothing(tmp_path, DECODER, way, group)


@pytest.mark.parametrize("way", ["bf16", "fp16", "fsdp"])
def test_a_trainer_of_transformers_keeps_its_digest_after_a_kill(tmp_path, way):
    write_base("llama", tmp_path / "base")
    assert_a_kill_changes_nothing(tmp_path, TRANSFORMERS, way, ONE_RANK if way == "fsdp" else {})


@pytest.mark.parametrize("way", ["bf16-mixed", "16-mixed"])
def test_a_recurrent_network_of_lightning_keeps_its_digest_after_a_kill(tmp_path, way):
    assert_a_kill_changes_nothing(tmp_path, LIGHTNING, way, {})
