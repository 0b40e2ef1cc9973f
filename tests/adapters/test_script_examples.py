"""Whole jobs with the scripts for MONAI, TRL and Lightning equal plain FedAvg, although a client is killed."""

import json
import runpy
import sys

import numpy as np
import pytest
import torch
import yaml

import fedjob as api
from fedjob_protocol._numerics.seeds import training_seed
from fedjob_protocol.config import ONE_THREAD
from tests.support.repository import ROOT, blocks
from tests.support.runs import Folder, fedjob, write_manifest

GUIDE = ROOT / "docs/training/frameworks.md"
EXAMPLES = {"monai": ROOT / "examples/58-monai", "trl": ROOT / "examples/59-trl"}
ARGUMENTS = {"monai": "--scans 3 --held-out 2 --size 8 --channels 2", "trl": "--base base --chats 6 --held-out 2"}
OFFLINE = {"HF_HUB_OFFLINE": "1", "DO_NOT_TRACK": "true", "CUDA_VISIBLE_DEVICES": ""}
KILLER = """
import os, runpy, signal
from pathlib import Path
from torch.optim.optimizer import register_optimizer_step_post_hook
from fedjob_client import script
from fedjob_client.script._link import link

def kill_client(*_):
    if link().round == 2 and script.context().index == 0 and not Path("killed").exists():
        Path("killed").touch()
        os.kill(CLIENT, signal.SIGKILL)

CLIENT = os.getppid()
register_optimizer_step_post_hook(kill_client)
runpy.run_path("train.py", run_name="__main__")
"""
"""Runs the script, and kills the first client once, in the middle of round 2."""


class Project:
    """A script and its manifest, with two clients, three rounds and tiny data."""

    def __init__(self, name, folder):
        self.folder = folder
        if name == "lightning":
            code = blocks(GUIDE, "python")[1]
            self.manifest = yaml.safe_load(blocks(GUIDE, "yaml")[0])
        else:
            code = (EXAMPLES[name] / "train.py").read_text(encoding="utf-8")
            self.manifest = yaml.safe_load((EXAMPLES[name] / "job.yaml").read_bytes())
            self.group["args"] = ARGUMENTS[name].split()
        if name == "trl":
            pytest.importorskip("tests.adapters.tiny_bases").write_base("llama", folder / "base")
            self.manifest["spec"]["inputs"] = ["base"]
        self.manifest["spec"]["rounds"] = 3
        self.group["replicas"] = 2
        (folder / "train.py").write_text(code, encoding="utf-8")
        (folder / "killer.py").write_text(KILLER, encoding="utf-8")

    @property
    def group(self):
        return self.manifest["spec"]["clientGroups"][0]

    def command(self, *arguments, **settings):
        done = fedjob(*arguments, cwd=self.folder, timeout=280, **OFFLINE, **settings)
        assert done.returncode == 0, done.stdout + done.stderr
        return done.stdout

    def run(self, script):
        self.group["trainer"] = f"{script}.py"
        self.command("run", write_manifest(self.folder, self.manifest), "--dir", script)
        assert any((self.folder / script).glob("client-files/client-0/*/killed")) == (script == "killer")
        return Folder(self.folder / script)


@pytest.fixture(scope="module")
def killed(tmp_path_factory):
    """Return a function that gives a project and its run with a kill, which happens once."""
    made = {}

    def run(name):
        if name not in made:
            project = Project(name, tmp_path_factory.mktemp(name))
            made[name] = project, project.run("killer")
        return made[name]

    return run


@pytest.mark.parametrize("name", EXAMPLES)
def test_an_example_has_at_most_five_lines_for_fedjob(name):
    code = (EXAMPLES[name] / "train.py").read_text(encoding="utf-8").partition("\nimport")[2]
    ours = [line for line in code.splitlines() if any(word in line for word in ("fedjob", "script.", "num_examples"))]
    assert len(ours) <= 5
    assert all(line.endswith("# fedjob") for line in ours)


@pytest.mark.slow
@pytest.mark.parametrize(("name", "result"), [("monai", "Dice"), ("trl", "validation loss")])
def test_an_example_runs_alone(name, result, tmp_path):
    project = Project(name, tmp_path)
    assert result in project.command("train.py", *project.group["args"], program=sys.executable)


@pytest.mark.slow
@pytest.mark.parametrize("name", EXAMPLES)
def test_an_example_equals_a_plain_loop(name, killed):
    project, run = killed(name)
    job = {"script": "train.py", "args": project.group["args"], "clients": 2, "rounds": 3, "seed": 3}
    loop = ["-m", "bench.training.scripts_loop", json.dumps(job)]
    project.command(*loop, program=sys.executable, PYTHONPATH=str(ROOT), **ONE_THREAD)
    model = api.open(run.path).model().state_dict()
    with np.load(project.folder / "plain.npz") as file:
        plain = {key.replace(".default.", "."): array for key, array in file.items()}  # as in PEFT's files
    assert set(model) == set(plain)
    for key, expected in plain.items():
        # A normalization cancels the bias before it. Its gradient is rounding noise, which Adam magnifies.
        is_cancelled = key.endswith("conv.bias") and key.replace("conv.bias", "adn.A.weight") in plain
        if not is_cancelled:
            np.testing.assert_allclose(model[key], expected, atol=1e-5, err_msg=key)
    metrics = json.loads((project.folder / "plain.json").read_bytes())["metrics"]
    for record, expected in zip(run.rounds()[1:], metrics, strict=True):
        assert {key: record.metrics[key] for key in expected} == pytest.approx(expected, abs=1e-3)
    assert not run.status().warnings


@pytest.mark.slow
def test_the_trl_example_exports_its_adapter(killed):
    project, run = killed("trl")
    project.command("model", "pull", run.path, "--file", "adapter/adapter_model.safetensors")
    assert (project.folder / "adapter/adapter_config.json").exists()


@pytest.mark.slow
def test_lightning_equals_a_plain_loop(killed):
    project, run = killed("lightning")
    code = runpy.run_path(str(project.folder / "train.py"))
    torch.manual_seed(3)
    nets = [code["Net"]() for _ in range(2)]
    optimizers = [net.configure_optimizers() for net in nets]
    model = {name: value.clone() for name, value in nets[0].state_dict().items()}
    for number in (1, 2, 3):
        for index, net in enumerate(nets):
            [optimizer], [schedule] = optimizers[index]
            net.load_state_dict(model)
            torch.manual_seed(training_seed(seed=3, round_number=number, index=index))
            for batch in code["make_loaders"](index)[0]:
                optimizer.zero_grad()
                net.training_step(batch).backward()
                optimizer.step()
            schedule.step()
        first, second = (net.state_dict() for net in nets)
        model = {name: (48 * first[name] + 64 * second[name]) / 112 for name in model}

    torch.testing.assert_close(dict(api.open(run.path).model().state_dict()), model)
    nets[0].load_state_dict(model)
    losses = [nets[0].training_step(batch).item() for index in (0, 1) for batch in code["make_loaders"](index)[1]]
    assert run.rounds()[-1].metrics["loss"] == pytest.approx(np.mean(losses), rel=1e-5)
    assert not run.status().warnings


@pytest.mark.slow
@pytest.mark.parametrize("name", [*EXAMPLES, "lightning"])
def test_a_kill_does_not_change_the_digests(name, killed):
    project, run = killed(name)
    assert project.run("train").digests() == run.digests()


@pytest.mark.slow
@pytest.mark.parametrize(("name", "examples"), [("trl", 6), ("lightning", 48)])
def test_a_trainer_runs_in_two_processes(name, examples, tmp_path):
    project = Project(name, tmp_path)
    project.group.update(replicas=1, torchrunProcesses=2)
    code = tmp_path / "train.py"
    code.write_text(code.read_text(encoding="utf-8").replace("devices=1", "devices=2"), encoding="utf-8")
    run = project.run("killer")
    assert run.rounds()[-1].contributors[0].examples == examples
    assert project.run("train").digests() == run.digests()
