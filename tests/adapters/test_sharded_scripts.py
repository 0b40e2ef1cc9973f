"""Scripts that call `fully_shard` give the updates of the same script with a whole model, also after a restart."""

import logging
import runpy
import shutil
import sys

import numpy as np
import pytest
import torch
import yaml
from safetensors.torch import load_file

from fedjob_client._checks.script_restart import check_script_restart
from fedjob_client._training.training import fitted
from fedjob_client.errors import ArchitectureError, ScriptFaultError, TensorsLostError, TrainerError
from fedjob_protocol.training import TrainingConfig
from tests.support.repository import ROOT
from tests.support.runs import Folder, fedjob, write_manifest
from tests.support.script_clients import edited, script_clients

pytestmark = [pytest.mark.slow, pytest.mark.timeout(600)]

EXAMPLE = ROOT / "examples/08-sharded"
SCRIPT = """\
import copy, os, sys
import torch
import torch.distributed as dist
from torch import nn
from torch.distributed.fsdp import MixedPrecisionPolicy, fully_shard
from torch.distributed.tensor import Shard
from fedjob_client import script
from fedjob_client.script import _transfer

_transfer.BLOCK_BYTES = 64
ranks, rank = int(os.environ.get("WORLD_SIZE", 0)), int(os.environ.get("RANK", 0))
model = nn.Sequential(nn.Embedding(11, 6), nn.Linear(6, 1), nn.Linear(1, 6), nn.LayerNorm(6), nn.Linear(6, 11))
model[4].weight = model[0].weight
model.register_buffer("scale", torch.tensor(1.5))
model.register_buffer("table", torch.arange(3))
shape, sharding, options, keep, divided = (ranks,), {}, {"also_shared": ["scale"]}, [], [model[1], model[2], model]
pass  # before
if ranks:
    dist.init_process_group("gloo")
    mesh = dist.init_device_mesh("cpu", shape, mesh_dim_names=("outer", "inner")[-len(shape):])
    for part in divided:
        fully_shard(part, mesh=mesh, **sharding)
optimizer = torch.optim.AdamW([item for item in model.parameters() if item.requires_grad], 0.03, eps=0.1)
average = [item.detach().clone() for item in model.parameters()]

def loss_of(rows):
    return nn.functional.cross_entropy(model(rows).float() * model.scale, (rows + 1) % 11)

def evaluate():
    return {"loss": loss_of(torch.arange(11)).item(), "num_examples": 11}

evaluate()
for epoch in script.rounds(model, keep=[optimizer, average, *keep], evaluate=evaluate, **options):
    for step in range(2):
        rows = torch.randint(11, (12,), generator=torch.Generator().manual_seed(10 * epoch + step))
        loss_of(rows[rank :: ranks or 1]).backward()
        optimizer.step()
        optimizer.zero_grad()
    for mean, item in zip(average, model.parameters()):
        mean.lerp_(item.detach(), 0.5)
    pass  # within
    epoch.report(num_examples=0 if rank else 24)
"""
"""Tied weights, buffers, and layers with fewer rows than there are ranks."""
LORA = """\
import peft
model[4].weight = nn.Parameter(torch.randn(11, 6))
model = peft.get_peft_model(model, peft.LoraConfig(target_modules=["2", "4"], r=2, init_lora_weights=False))
options, divided = {}, [model.base_model.model[2], model]
"""


@pytest.fixture
def start(tmp_path):
    with script_clients(tmp_path) as started:
        yield started


@pytest.fixture
def start_whole(tmp_path_factory):
    with script_clients(tmp_path_factory.mktemp("whole")) as started:
        yield started


def assert_close(found, expected, tolerance=1e-6):
    assert found.keys() == expected.keys()
    for name, array in expected.items():
        np.testing.assert_allclose(found[name], array, rtol=0, atol=tolerance, err_msg=name)


@pytest.mark.parametrize(
    ("ranks", "before", "tolerance"),
    [
        (3, "pass", 1e-6),
        (4, "shape = (2, 2)", 1e-6),
        (2, "sharding = {'shard_placement_fn': lambda item: Shard(1) if item.shape[1:] == (6,) else None}", 1e-6),
        (2, "sharding = {'mp_policy': MixedPrecisionPolicy(torch.bfloat16, torch.float32)}", 1e-2),
        (2, LORA, 1e-6),
    ],
    ids=["uneven shards", "replicas of shards", "columns", "mixed precision", "LoRA"],
)
def test_shards_train_as_the_whole_model_and_survive_a_restart(start, start_whole, ranks, before, tolerance):
    if before == LORA:
        pytest.importorskip("peft")
    whole = start_whole(edited(SCRIPT, before=before))
    client = start(edited(SCRIPT, before=before), torchrunProcesses=ranks)
    assert client.trainer.ready.model.is_sharded
    assert_close(client.base, whole.base, 0)
    assert client.trainer.ready.model.frozen == whole.trainer.ready.model.frozen
    client.base = whole.base = {name: array * 1.25 for name, array in whole.base.items()}
    for number, settings in ((1, {}), (2, {"proximal_mu": 0.5})):
        expected = whole.train(number, **settings).delta
        assert max(np.abs(array).max() for array in expected.values()) > 0.01
        assert_close(client.train(number, **settings).delta, expected, tolerance)
        assert client.evaluate(number)["loss"] == pytest.approx(whole.evaluate(number)["loss"], abs=100 * tolerance)
    expected = client.bits(3)
    assert client.bits(3) == expected
    client.job.discard_trainer()
    assert client.bits(3) == expected


def test_each_rank_keeps_its_shards_of_two_rounds_and_notices_their_loss(start, tmp_path):
    client = start(SCRIPT, torchrunProcesses=2)
    for number in (1, 2, 3):
        client.train(number)
    files = sorted(tmp_path.glob("state/**/tensors/*"))
    assert sorted(file.suffixes for file in files) == [[".2", ".pt"]] * 4 + [[".3", ".pt"]] * 4
    newest = next(file for file in files if file.suffixes[0] == ".3")
    content = newest.read_bytes()
    values = torch.load(newest)[0].numpy().tobytes()
    newest.write_bytes(content.replace(values, values[::-1]))
    client.job.discard_trainer()
    with pytest.raises(TensorsLostError, match="is damaged"):
        client.train(4)
    newest.unlink()
    with pytest.raises(TensorsLostError, match="lacks its part"):
        client.train(4)


def test_a_step_with_several_trainings_can_be_repeated(start):
    client = start(SCRIPT, torchrunProcesses=2)
    client.train(1)
    assert check_script_restart(client.job, client.base, TrainingConfig()) == {"restart": "Same"}


def test_a_rank_that_waits_for_another_says_so(start, capfd):
    text = edited(SCRIPT, before="_transfer.NOTE_SECONDS = 0", within="rank or __import__('time').sleep(1)")
    start(text, torchrunProcesses=2).train(1)
    assert "rank 1 ended its pass 0 s ago, but another rank has not" in capfd.readouterr().err


def test_a_script_for_torchrun_learns_which_setting_it_lacks(start):
    with pytest.raises(TrainerError, match="set its group's torchrunProcesses"):
        start(edited(SCRIPT, before="dist.init_process_group('gloo')"))


def test_ranks_with_equal_state_store_one_copy(start, tmp_path):
    text = edited(SCRIPT, before="divided = []; keep = [{'sum': torch.zeros(1 << 19)}]", within="keep[0]['sum'] += 1")
    client = start(text.replace("rows[rank :: ranks or 1]", "rows").replace("0 if rank else ", ""), torchrunProcesses=3)
    client.train(1)
    client.job.discard_trainer()
    client.train(2)
    stored = [torch.load(file)[0].mean().item() for file in tmp_path.glob("state/**/tensors/*")]
    assert sorted(stored) == [1, 2]
    assert sum(file.stat().st_size for file in tmp_path.glob("state/**/*.state")) < 1 << 20


def test_a_saved_model_is_compared_with_a_sharded_frozen_base(start):
    before = "model[3].requires_grad_(False); options = {'shared': 'trainable'}"
    client = start(edited(SCRIPT, before=before), torchrunProcesses=2)
    saved = {name: array + 1 for name, array in client.base.items()}
    assert_close(fitted(client.trainer, saved | {"3.weight": np.ones(6, np.float32)}, client.base), saved, 0)
    with pytest.raises(ArchitectureError, match=r"other values of 3\.weight"):
        fitted(client.trainer, saved | {"3.weight": np.arange(6, dtype=np.float32)}, client.base)


TENSOR_PARALLEL = """\
from torch.distributed.tensor.parallel import ColwiseParallel, parallelize_module
from torch.distributed.tensor import Replicate
divided = [model[2]]
fully_shard = lambda part, mesh: parallelize_module(part, mesh, ColwiseParallel(output_layouts=Replicate()))
"""
ALIASED = """\
model.register_buffer("first", torch.zeros(2))
model.register_buffer("second", model.first[:])
options = {"also_shared": ["scale", "first", "second"]}
"""


@pytest.mark.parametrize(
    ("changes", "message"),
    [
        ({"before": TENSOR_PARALLEL}, "tensor or expert parallelism divides the model"),
        ({"before": "model.register_buffer(f'stage{rank}', torch.ones(1))"}, "as under pipeline parallelism"),
        ({"before": "divided = [model[1]]"}, "different weights after a round"),
        ({"before": ALIASED}, "rank 0 does not hold the global model"),
        ({"within": "model.scale = model.scale.double()"}, "changed the type, shape or sharding of scale"),
    ],
    ids=["tensor parallel", "pipeline", "partly sharded", "shared memory", "cast"],
)
def test_what_would_give_a_wrong_model_is_refused(start, changes, message):
    def train():
        client = start(edited(SCRIPT, **changes), torchrunProcesses=2)
        client.base = {
            name: np.random.default_rng(len(name)).random(a.shape, a.dtype) for name, a in client.base.items()
        }
        client.train(1)

    with pytest.raises(TrainerError, match=message):
        train()


def test_a_loop_that_goes_back_to_its_own_shards_is_refused(start):
    reload = "    for mean, item in zip(average, model.parameters()):\n        epoch and item.detach().copy_(mean)\n"
    text = SCRIPT.replace("    for step in", f"{reload}    for step in").replace("0.5)", "1.0)")
    client = start(text, torchrunProcesses=2)
    client.train(1)
    client.base = {name: array + 0.5 for name, array in client.base.items()}
    with pytest.raises(TrainerError, match="has the values of an earlier round"):
        client.train(2)


BY_HAND = """\
import torch
from torch.distributed.fsdp import fully_shard
from fedjob_client import script

model = torch.nn.Linear(512, 1024, bias=False)  # so large that the client keeps it on disk
torch.distributed.init_process_group("gloo")
fully_shard(model, mesh=torch.distributed.init_device_mesh("cpu", (2,)))
own = model.weight.detach().clone()
for epoch in script.rounds(model, keep=[own]):
    own.copy_(0.2 * {start} + 0.8)
    model.weight.detach().copy_(own)
    epoch.report(num_examples=5)
"""


def second_update(client):
    """Return the update of round 2, after other clients have held the model back."""
    first = client.train(1).delta["weight"]
    client.base["weight"] += 0.3 * first
    return client.train(2).delta["weight"]


def test_a_loop_without_an_optimizer_that_keeps_its_own_shards_is_refused(start):
    client = start(BY_HAND.format(start="own"), torchrunProcesses=2)
    with pytest.raises(ScriptFaultError, match="loses the global model"):
        second_update(client)


def test_a_right_loop_without_an_optimizer_is_tested_and_keeps_its_result(start, caplog):
    caplog.set_level(logging.INFO)
    client = start(BY_HAND.format(start="model.weight.detach()"), torchrunProcesses=2)
    updates = [second_update(client), client.train(3).delta["weight"]]
    assert caplog.text.count("repeating the pass") == 1
    for update in updates:
        np.testing.assert_allclose(update, 0.8 * (1 - client.base["weight"]), atol=1e-6)


RETURN_MEMORY = {"MALLOC_MMAP_THRESHOLD_": "1000000"}
"""Otherwise the gaps that FSDP's buffers leave in glibc's heap count against the cap."""
CAPPED = """\
import resource, runpy, sys, psutil, torch
from torch.distributed.fsdp import fully_shard

torch.optim.AdamW([torch.zeros(1)])  # its imports do not count
limit = psutil.Process().memory_info().data + int(sys.argv.pop(1))
resource.setrlimit(resource.RLIMIT_DATA, (limit, limit))
runpy.run_path("train.py", run_name="__main__")
"""


@pytest.mark.skipif(sys.platform != "linux", reason="elsewhere, the limit on data does not count mappings")
def test_a_model_that_no_rank_has_room_for_completes_three_rounds(tmp_path):
    width, layers, cap = 512, 24, 800_000_000
    assert 3 * 4 * 12 * width**2 * layers > cap  # the weights and AdamW's two moments
    shutil.copy(EXAMPLE / "train.py", tmp_path)
    (tmp_path / "capped.py").write_text(CAPPED, encoding="utf-8")
    job = yaml.safe_load((EXAMPLE / "job.yaml").read_bytes())
    arguments = [str(cap), f"--width={width}", f"--layers={layers}", "--steps=1"]

    def run(ranks):
        group = {"name": "lab", "replicas": 1, "trainer": "capped.py", "args": arguments, "torchrunProcesses": ranks}
        job["spec"] |= {"clientGroups": [group], "roundPolicy": {"maxAttempts": 1, "onQuorumLoss": "Fail"}}
        return fedjob(
            "run", write_manifest(tmp_path, job), "--dir", f"run{ranks}", cwd=tmp_path, timeout=400, **RETURN_MEMORY
        )

    assert "allocate memory" in run(1).stdout
    done = run(4)
    assert done.returncode == 0, done.stdout + done.stderr
    assert Folder(tmp_path / "run4").committed() == 3


def plain_fedavg(first, *, clients, rounds, steps):
    """Return the model of the example's job, computed in one process without sharding."""
    example = runpy.run_path(str(EXAMPLE / "train.py"))
    model = example["Transformer"](64, 2)
    parameters = dict(model.named_parameters())
    optimizers = [torch.optim.AdamW(model.parameters(), 0.003, eps=1e-6) for _ in range(clients)]
    mean = first
    for epoch in range(rounds):
        start, mean = mean, dict.fromkeys(parameters, 0)
        for client, optimizer in enumerate(optimizers):
            model.load_state_dict(start, strict=False)
            for step in range(1, steps + 1):
                optimizer.zero_grad()
                model(example["batch"](client, epoch * steps + step)).backward()
                optimizer.step()
            mean = {name: mean[name] + value.detach() / clients for name, value in parameters.items()}
    return mean


def test_clients_with_different_ranks_give_the_model_of_a_plain_loop(tmp_path):
    shutil.copy(EXAMPLE / "train.py", tmp_path)
    job = yaml.safe_load((EXAMPLE / "job.yaml").read_bytes())
    group = {"replicas": 1, "trainer": "train.py", "args": ["--steps=3"]}
    job["spec"]["clientGroups"] = [group | {"name": "a", "nodes": 2}, group | {"name": "b", "torchrunProcesses": 4}]
    models = []
    for rounds in (0, 3):
        job["spec"]["rounds"] = rounds
        done = fedjob("run", write_manifest(tmp_path, job), "--dir", f"run{rounds}", cwd=tmp_path, timeout=280)
        assert done.returncode == 0, done.stdout + done.stderr
        file = tmp_path / f"{rounds}.safetensors"
        assert fedjob("model", "pull", f"run{rounds}", "--file", file, cwd=tmp_path).returncode == 0
        models.append(load_file(file))
    expected = plain_fedavg(models[0], clients=2, rounds=3, steps=3)
    assert (expected["norm.weight"] - models[0]["norm.weight"]).abs().max() > 0.01
    torch.testing.assert_close({name: models[1][name] for name in expected}, expected, rtol=0, atol=2e-5)
    assert Folder(tmp_path / "run3").committed() == 3
