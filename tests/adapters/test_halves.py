"""A PyTorch model in 16 bits travels in them, and its job has the digest that it has with float32 on the network."""

import json

import numpy as np
import pytest
import torch

from fedjob_client.torch._tensors import HALF_TYPES, _borrowed
from fedjob_protocol._numerics.halves import halve
from tests.support.runs import fedjob
from tests.support.script_clients import edited, script_job
from tests.support.sharded import AS_SHARDED

MODEL = """\
import os
import torch
from torch import nn
from fedjob_client.torch import TorchTrainer, _state_dict

if os.environ["TRAVELS_IN"] == "float32":
    _state_dict.MAX_HALVES_CHARACTERS = 0

def make_model():
    tied = nn.Linear(768, 768)
    layers = nn.Sequential(nn.Linear(3, 768), nn.Tanh(), tied, nn.Tanh(), tied, nn.Linear(768, 3)).bfloat16()
    layers.register_parameter("scale", nn.Parameter(torch.ones(3)))
    return layers

def loss_of(model):
    x = torch.randn(8, 3).to(model[0].weight.dtype)
    return (model.scale * model(x) - x).square().mean()

def step(model):
    loss_of(model).backward()
    torch.optim.SGD(model.parameters(), 0.05).step()
    model.zero_grad()
"""
SCRIPT = f"""{MODEL}
from fedjob_client import script

model = make_model()
for epoch in script.rounds(model, evaluate=lambda: {{"loss": loss_of(model), "num_examples": 8}}):
    step(model)
    pass  # within
    epoch.report(num_examples=8 + script.context().index)
"""
TRAINER = f"""{MODEL}
class Trainer(TorchTrainer):
    def make_model(self):
        return make_model()

    def fit(self, config):
        step(self.model)
        return 8, {{}}

    def evaluate(self, params, config):
        self.num_test_examples = 8
        return {{"size": float(abs(params["0.weight"]).astype("float64").sum())}}
"""
MASKED = {"privacy": {"secureAggregation": {}}}
slow = pytest.mark.slow


def records_of(folder, text, travels_in, group, **spec):
    folder.mkdir()
    file = script_job(folder, text, {"replicas": 2} | group, **spec)
    done = fedjob("run", file, "--dir", "run", cwd=folder, TRAVELS_IN=travels_in)
    assert done.returncode == 0, done.stdout + done.stderr
    (log,) = folder.glob("run/**/rounds.jsonl")
    return [json.loads(line) for line in log.read_text().splitlines()[1:]]


def results(records):
    return [(record["digest"], record["metrics"]) for record in records]


@pytest.mark.parametrize(
    ("text", "group", "spec", "halved_rounds"),
    [
        pytest.param(SCRIPT, {}, {"evaluation": {"modes": ["Clients"]}}, 3),
        pytest.param(TRAINER, {"trainer": "train:Trainer"}, {"evaluation": {"modes": ["Clients"]}}, 3, marks=slow),
        pytest.param(edited(SCRIPT, within="if epoch == 1: model.float()"), {}, {}, 1, marks=slow),
        pytest.param(SCRIPT, {"replicas": 3}, MASKED, 0, marks=slow),
        pytest.param(SCRIPT, {}, {"training": {"updateType": "Int8"}}, 0, marks=slow),
    ],
    ids=["script", "trainer", "cast in the loop", "masked", "Int8"],
)
def test_digests_and_metrics_are_those_of_float32(tmp_path, text, group, spec, halved_rounds):
    wide, halved = (records_of(tmp_path / bits, text, bits, group, **spec) for bits in ("float32", "halves"))
    assert results(halved) == results(wide)
    assert bool(halved[-1]["metrics"]) is ("evaluation" in spec)
    sizes = [[record["contributors"][0]["bytes"] for record in records] for records in (halved, wide)]
    assert sum(small < 0.51 * large for small, large in zip(*sizes, strict=True)) == halved_rounds


@slow
@pytest.mark.parametrize(
    ("group", "spec"),
    [
        ({"replicas": 3}, MASKED),
        ({}, {"training": {"updateType": "Int8"}}),
        ({}, {"training": {"updateType": "Float16"}}),
    ],
    ids=["masked", "Int8", "Float16"],
)
def test_digests_are_the_same_with_the_model_on_disk(tmp_path, group, spec):
    texts = {"memory": SCRIPT, "disk": AS_SHARDED + SCRIPT}
    in_memory, on_disk = (records_of(tmp_path / name, texts[name], "halves", group, **spec) for name in texts)
    assert results(on_disk) == results(in_memory)


@pytest.mark.parametrize("dtype", HALF_TYPES)
def test_rounding_gives_the_bits_of_pytorch(dtype):
    values = np.random.default_rng(0).integers(0, 1 << 32, 1 << 20, np.uint32).view(np.float32)
    values = values[np.isfinite(values)]
    rounded = np.empty(values.size, dtype.numpy)
    halve(values, rounded)
    expected = torch.from_numpy(values).to(HALF_TYPES[dtype])
    assert torch.equal(_borrowed(rounded).view(torch.int16), expected.view(torch.int16))
