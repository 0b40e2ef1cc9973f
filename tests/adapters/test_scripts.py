"""Scripts that train a PyTorch module: its tensors, its loaders, several processes, and whole jobs."""

import runpy
import subprocess
import sys

import numpy as np
import psutil
import pytest
import torch

from fedjob_client import script
from fedjob_client._training.training import fitted
from fedjob_client.errors import TrainerError
from fedjob_client.script._module import _lacks_new_tokens
from fedjob_protocol._numerics.seeds import training_seed
from tests.adapters.test_first_job import follow
from tests.support.repository import ROOT, blocks
from tests.support.runs import RUN_SECONDS, assert_gone, environment, fedjob, live_run
from tests.support.script_clients import edited, script_clients, script_job

SCRIPT = """\
import os, time
import torch
from torch import nn
from fedjob_client import script

index = script.context().index

class Rows(torch.utils.data.Dataset):
    class_to_idx = {"no": 0, "yes": 1}
    def __len__(self):
        return 8 + 4 * index
    def __getitem__(self, row):
        return torch.randn(4) + row % 2, row % 2

layer = nn.Linear(4, 4)
model = nn.Sequential(layer, nn.BatchNorm1d(4), nn.Dropout(0.2), layer, nn.Linear(4, 2))
workers, options, momentum = {}, {}, 0.9
pass  # before
loader = torch.utils.data.DataLoader(Rows(), 4, shuffle=True, **workers)
optimizer = torch.optim.SGD(model.parameters(), 0.1, momentum)
schedule = torch.optim.lr_scheduler.CosineAnnealingLR(optimizer, 5)

def train():
    for x, y in loader:
        optimizer.zero_grad()
        loss = nn.functional.cross_entropy(model(x), y)
        loss.backward()
        optimizer.step()
    schedule.step()
    return loss

def validate():
    return {"mean": sum(model(x).mean() for x, _ in loader), "num_examples": len(Rows())}

if __name__ == "__main__":
    for epoch in script.rounds(model, keep=[optimizer, schedule], evaluate=validate, **options):
        loss = train()
        pass  # within
        epoch.report(num_examples=len(Rows()), metrics={"loss": loss})
"""
DDP = "torch.distributed.init_process_group('gloo'); model = nn.parallel.DistributedDataParallel(model)"
slow = pytest.mark.slow


@pytest.fixture
def start(tmp_path):
    with script_clients(tmp_path) as start:
        yield start


def imported(folder, monkeypatch, index=0):
    """Return the globals of a script that has not trained."""
    monkeypatch.setattr(script, "context", lambda: script.ScriptContext(index=index))
    torch.manual_seed(0)
    return runpy.run_path(str(folder / "train.py"))


def succeed(*arguments, cwd):
    done = fedjob(*arguments, cwd=cwd)
    assert done.returncode == 0, done.stdout + done.stderr


def test_a_job_equals_plain_fedavg_and_sends_tied_tensors_once(tmp_path, monkeypatch):
    file = script_job(tmp_path, SCRIPT, {"replicas": 2}, evaluation={"modes": ["Clients"]})
    succeed("run", file, "--dir", "run", cwd=tmp_path)
    succeed("model", "pull", "run", "--format", "pt", "--file", "model.pt", cwd=tmp_path)
    pulled = torch.load(tmp_path / "model.pt")
    assert pulled["0.weight"].data_ptr() == pulled["3.weight"].data_ptr()

    sites = [imported(tmp_path, monkeypatch, index) for index in range(2)]
    for number in (1, 2, 3):
        for index, site in enumerate(sites):
            torch.manual_seed(training_seed(seed=0, round_number=number, index=index))
            site["train"]()
        first, second = (site["model"].state_dict() for site in sites)
        mean = {name: (8 * first[name] + 12 * second[name]) / 20 for name in first if "tracked" not in name}
        for site in sites:
            site["model"].load_state_dict(mean)
    torch.testing.assert_close(pulled, mean)
    sites[0]["model"].load_state_dict(pulled, strict=True)


@slow
def test_a_script_that_meets_an_old_driver_says_so(start):
    before = """from fedjob_client import _gpu
from fedjob_client.torch import _device
def old(*_):
    raise _gpu.GpuUnavailableError("NVIDIA's driver supports CUDA 12.2")
_device.ask_driver, torch.cuda.is_available = old, lambda: False"""
    client = start(edited(SCRIPT, before=before), device="Auto")
    assert (client.trainer.backend, client.trainer.device_problem) == ("cpu", "NVIDIA's driver supports CUDA 12.2")


@slow
def test_persistent_workers_and_personal_layers_survive_a_restart(start, tmp_path, monkeypatch):
    before = "workers = dict(num_workers=1, persistent_workers=True); model = torch.compile(model, backend='eager')"
    client = start(edited(SCRIPT, before=before), model={"name": "own", "exclude": ["4.*"]})
    assert set(client.base) == {"0.weight", "0.bias", "1.weight", "1.bias", "1.running_mean", "1.running_var"}
    client.train(1)
    client.evaluate(1)
    expected = client.bits(2)
    workers = client.processes()[0].children()
    client.job.discard_trainer()
    assert client.bits(2) == expected
    assert_gone(workers)

    saved = {name: value.numpy() + 1 for name, value in imported(tmp_path, monkeypatch)["model"].state_dict().items()}
    initial = fitted(client.job.trainer, saved, client.base)
    np.testing.assert_equal(initial, {name: array + 1 for name, array in client.base.items()})


@slow
def test_the_scripts_optimizer_adds_the_terms_of_fedprox_and_scaffold(start):
    text = edited(SCRIPT, before="momentum = 0").replace("loss.backward()", "(0 * loss + layer.bias.sum()).backward()")
    client = start(text.replace("    schedule.step()\n", ""))
    # Two steps of 0.1 on a gradient of 1.
    np.testing.assert_allclose(client.train(1, proximal_mu=2).delta["0.bias"], -0.1 - 0.1 * (1 - 2 * 0.1), rtol=1e-5)
    corrected = client.train(2, correction={"0.bias": np.full(4, 3, np.float32)})
    np.testing.assert_allclose(corrected.delta["0.bias"], -0.2 * (1 + 3), rtol=1e-5)
    assert corrected.step_sizes["0.bias"] == pytest.approx(0.2)


@slow
def test_frozen_weights_and_classes_are_compared_and_must_not_change(start):
    before = "layer.requires_grad_(False); options = dict(shared='trainable')"
    client = start(edited(SCRIPT, before=before, within="layer.bias += epoch").replace(", schedule]", "]"))
    assert "0.weight" not in client.base
    _, meaning = client.job.meaning.observed(client.job.trainer, lambda: client.train(1))
    assert (meaning.frozen.tensors, meaning.classes.count) == (2, 2)
    with pytest.raises(TrainerError, match=r"changed 0.bias.*also_shared.* in script.rounds"):
        client.train(2)


@slow
def test_an_adapter_is_pulled_as_peft_loads_it(tmp_path, monkeypatch):
    peft = pytest.importorskip("peft")
    before = (
        "import peft; model[1] = nn.ReLU(); model = peft.get_peft_model(model, peft.LoraConfig(target_modules=['4']))"
    )
    succeed("run", script_job(tmp_path, edited(SCRIPT, before=before)), "--dir", "run", cwd=tmp_path)
    succeed("model", "pull", "run", "--file", "adapter/adapter_model.safetensors", cwd=tmp_path)
    base = imported(tmp_path, monkeypatch)["model"].unload()
    adapter = peft.get_peft_model_state_dict(peft.PeftModel.from_pretrained(base, tmp_path / "adapter"))
    assert adapter["base_model.model.4.lora_B.weight"].any()


@slow
def test_three_processes_give_the_same_bits_after_a_restart_and_listen_on_loopback(start):
    client = start(edited(SCRIPT, before=DDP), torchrunProcesses=3)
    client.train(1)
    client.evaluate(1)
    expected = client.bits(2)
    addresses = [item.laddr.ip for process in client.processes() for item in process.net_connections()]
    assert {address.removeprefix("::ffff:") for address in addresses} == {"127.0.0.1"}
    client.job.discard_trainer()
    assert client.bits(2) == expected


@slow
@pytest.mark.parametrize(
    ("changes", "message"),
    [
        ({}, "different weights after a round"),
        ({"before": DDP, "within": "1 / (os.environ['RANK'] == '0'); train()"}, "rank 1: ZeroDivisionError"),
    ],
)
def test_a_fault_of_one_process_ends_all(start, changes, message):
    client = start(edited(SCRIPT, **changes), torchrunProcesses=2)
    processes = client.processes()
    with pytest.raises(TrainerError, match=message):
        client.train(1)
    assert_gone(processes)


@slow
def test_a_killed_job_with_two_processes_gives_the_model_of_torchrun(tmp_path):
    link = repr(str(tmp_path / "client"))
    within = f"""if script.context().is_federated and epoch == 1 and rank == 1 and not os.path.islink({link}):
            os.symlink(str(os.getppid()), {link})
            time.sleep(600)"""
    text = edited(SCRIPT, before=f"{DDP}; rank = int(os.environ['RANK']); options = dict(alone=3)", within=within)
    text = text.replace("layer = ", "torch.manual_seed(0)\nlayer = ")
    text = text.replace("loss = train()", "torch.manual_seed(epoch.seed + rank); loss = train()")
    text += "    torch.save(model.module.state_dict(), f'alone-{rank}.pt')\n    torch.distributed.barrier()\n"
    with live_run(script_job(tmp_path, text, {"torchrunProcesses": 2}), tmp_path / "run") as live:
        live.wait_until((tmp_path / "client").is_symlink, "round 2", RUN_SECONDS)
        client = psutil.Process(int((tmp_path / "client").readlink().name))
        family = client.children(recursive=True)
        client.kill()
        assert_gone(family)
        assert live.finish() == 0, live.output
    succeed("model", "pull", "run", "--format", "pt", "--file", "model.pt", cwd=tmp_path)

    torchrun = [sys.executable, "-m", "torch.distributed.run", "--standalone", "--local-addr=127.0.0.1"]
    command = [*torchrun, "--nproc-per-node=2", "train.py"]
    subprocess.run(command, cwd=tmp_path, env=environment(GLOO_SOCKET_IFNAME="lo"), check=True, timeout=RUN_SECONDS)
    alone = torch.load(tmp_path / "alone-0.pt")
    del alone["1.num_batches_tracked"]
    torch.testing.assert_close(torch.load(tmp_path / "model.pt"), dict(alone))


@slow
@pytest.mark.timeout(600)  # each command and each client imports PyTorch
def test_the_commands_of_the_guide_train_its_script(tmp_path):
    guide = ROOT / "docs/training/scripts.md"
    (tmp_path / "train.py").write_text(blocks(guide, "python")[0], encoding="utf-8")
    output = "".join(follow(command, tmp_path) for command in blocks(guide, "sh")[0].splitlines())
    assert "the new process gives the same updates" in output
    no, yes = torch.load(tmp_path / "model.pt")["weight"]
    assert (yes > no).all()


@slow
@pytest.mark.parametrize(("tokens", "saved", "lacks"), [(8, None, False), (9, None, True), (9, ["wte"], False)])
@pytest.mark.filterwarnings("ignore::UserWarning")
def test_new_tokens_that_an_adapter_would_lack_are_found(tmp_path, tokens, saved, lacks):
    peft = pytest.importorskip("peft")
    transformers = pytest.importorskip("transformers")
    config = transformers.GPT2Config(vocab_size=8, n_embd=4, n_head=1, n_layer=1)
    transformers.GPT2Model(config).save_pretrained(tmp_path)
    base = transformers.GPT2Model.from_pretrained(tmp_path)
    base.resize_token_embeddings(tokens)
    model = peft.get_peft_model(base, peft.LoraConfig(modules_to_save=saved))
    assert _lacks_new_tokens(model, [item for item in model.parameters() if item.requires_grad]) == lacks
