"""Whole jobs with DPO, whose reference is the model of ``initFrom``."""

import numpy as np
import pytest
from safetensors.numpy import save_file

from tests.adapters.tiny_bases import write_base
from tests.support.runs import Folder, fedjob
from tests.support.script_clients import script_job

pytestmark = pytest.mark.slow

SCRIPT = """\
import sys, datasets, trl
from fedjob_client import script

data = datasets.Dataset.from_dict(dict(prompt=["good", "bad"], chosen=["yes"] * 2, rejected=["no"] * 2))
args = trl.DPOConfig(use_cpu=True, bf16=False, learning_rate=1e-7, lr_scheduler_type="constant", disable_tqdm=True)
trainer = trl.DPOTrainer(sys.argv[1], args=args, train_dataset=data, eval_dataset=data)
script.federate(trainer)
trainer.train()
"""
COMPARING = """
import copy, torch
from types import SimpleNamespace
from fedjob_client import script
from fedjob_client.script._reference import Reference

model = torch.nn.Linear(1, 1, bias=False)
other = copy.deepcopy(model).requires_grad_(False)
unwrapping = SimpleNamespace(unwrap_model=lambda module: module)
reference = Reference(SimpleNamespace(model=model, ref_model=other, accelerator=unwrapping, args=None))

def evaluate():
    return {"distance": (model.weight - other.weight).item(), "num_examples": 60}

for epoch in script.rounds(model, keep=[reference], evaluate=evaluate):
    model.weight.data += other.weight
    epoch.report(num_examples=60)
"""
"""It has a reference as TRL's trainers do, and adds that to the model in each round."""


def write_other_model(base, file):
    """Write a model that is far from the script's own, which is TRL's reference."""
    transformers = pytest.importorskip("transformers")
    torch = pytest.importorskip("torch")
    torch.manual_seed(0)
    model = transformers.AutoModelForCausalLM.from_pretrained(base)
    for parameter in model.parameters():
        parameter.data += 0.5 * torch.randn_like(parameter)
    pytest.importorskip("safetensors.torch").save_model(model, file)


def test_new_processes_and_the_evaluator_get_the_reference_in_a_job_that_goes_on(tmp_path, monkeypatch):
    pytest.importorskip("trl")
    monkeypatch.setenv("HF_HUB_DISABLE_TELEMETRY", "1")
    base = write_base("llama", tmp_path / "base")
    write_other_model(base, tmp_path / "start.safetensors")
    spec = {
        "model": {"name": "own", "initFrom": {"file": "start.safetensors"}},
        "evaluation": {"modes": ["Evaluator"]},
    }
    for rounds, options in ((3, []), (4, ["--resume"])):
        file = script_job(tmp_path, SCRIPT, {"args": [str(base)]}, rounds=rounds, **spec)
        done = fedjob("run", file, "--dir", "run", *options, cwd=tmp_path)
        assert done.returncode == 0, done.stdout + done.stderr
    rows = Folder(tmp_path / "run").status().recent_rounds[1:]
    losses = [metric.value for row in rows for metric in row.metrics if metric.name == "loss"]
    assert losses == pytest.approx([np.log(2)] * 4, abs=1e-3)


def test_a_client_that_is_first_selected_in_a_later_round_gets_the_reference(tmp_path):
    save_file({"weight": np.full((1, 1), 3, np.float32)}, tmp_path / "start.safetensors")
    spec = {
        "model": {"name": "own", "initFrom": {"file": "start.safetensors"}},
        "roundPolicy": {"clientsPerRound": 1},
        "evaluation": {"modes": ["Evaluator"]},
    }
    file = script_job(tmp_path, COMPARING, {"replicas": 2}, rounds=8, **spec)
    done = fedjob("run", file, "--dir", "run", cwd=tmp_path)
    assert done.returncode == 0, done.stdout + done.stderr
    records = Folder(tmp_path / "run").rounds()[1:]
    assert {item.client for record in records for item in record.contributors} == {0, 1}
    assert [record.metrics["distance"] for record in records] == pytest.approx(range(3, 25, 3))
