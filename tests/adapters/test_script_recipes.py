"""The guide's scripts for Keras, JAX and an EMA pass the check without a warning, and equal plain FedAvg."""

import sys
from concurrent.futures import ProcessPoolExecutor
from itertools import count
from multiprocessing import get_context
from types import SimpleNamespace
from unittest.mock import patch

import numpy as np
import pytest
import torch

import fedjob as api
from fedjob_client import script
from fedjob_client.randomness import seed_training
from fedjob_protocol._numerics.seeds import training_seed
from tests.support.repository import ROOT, blocks
from tests.support.runs import Folder, fedjob

GUIDE = ROOT / "docs/training/frameworks.md"
SIZES = (24, 56)
ROUNDS = 3
SEED = 4
SETTINGS = ("--set", f"spec.rounds={ROUNDS}", "--set", f"spec.seed={SEED}", "--set", "spec.inputs=[data]")

pytestmark = pytest.mark.slow


def write_data(folder):
    generator = np.random.default_rng(5)
    for client, size in enumerate(SIZES):
        (own := folder / f"data/{client}").mkdir(parents=True)
        for split in ("train", "test"):
            x = generator.normal(client / 2, size=(size, 8)).astype(np.float32)
            np.savez(own / split, x=x, y=(x[:, 0] > 0).astype(np.int64))


class PlainClient:
    """The script without a job: its part before the loop, and the loop's body on request."""

    def __init__(self, code, index):
        before, _, loop = code.partition("\nfor epoch in ")
        _, _, body = loop.partition("\n")
        self._pass = f"if True:\n{body}"
        self.names = {"epoch": SimpleNamespace(report=lambda **_: None)}
        seed_training(SEED)
        with patch.object(script, "context", lambda: SimpleNamespace(index=index)):
            exec(before, self.names)
        self._model = self.names["model"]

    def arrays(self):
        """Return views of the model's values."""
        if isinstance(self._model, torch.nn.Module):
            return {name: tensor.numpy() for name, tensor in self._model.state_dict().items()}
        return self._model

    def load(self, model):
        for name, array in self.arrays().items():
            array[...] = model[name]

    def train(self, model, seed):
        self.load(model)
        seed_training(seed)
        exec(self._pass, self.names)
        return self.arrays()

    def loss(self, model):
        self.load(model)
        with torch.no_grad():
            return float(self.names["validate"]()["loss"])


def plain_fedavg(code):
    """Return the last model, and its loss on all held-out examples."""
    clients = [PlainClient(code, index) for index in range(len(SIZES))]
    model = {name: array.copy() for name, array in clients[0].arrays().items()}
    for number in range(1, ROUNDS + 1):
        seeds = (training_seed(seed=SEED, round_number=number, index=index) for index in count())
        trained = [client.train(model, seed) for client, seed in zip(clients, seeds, strict=False)]
        model = {name: np.average([arrays[name] for arrays in trained], axis=0, weights=SIZES) for name in model}
    return model, np.average([client.loss(model) for client in clients], weights=SIZES)


@pytest.mark.parametrize("mark", ["keras.Input", "optax", "AveragedModel"])
def test_a_recipe_equals_plain_fedavg(mark, tmp_path, monkeypatch):
    monkeypatch.setenv("KERAS_BACKEND", "torch")
    (code,) = [block for block in blocks(GUIDE, "python") if mark in block]
    # Importing Keras may draw random numbers, which the plain loop would do only for its first client.
    code = code.replace("import keras\n", "import keras\nkeras.utils.set_random_seed(1)\n")
    (tmp_path / "train.py").write_text(code, encoding="utf-8")
    write_data(tmp_path)
    assert fedjob("train.py", cwd=tmp_path, program=sys.executable).returncode == 0

    init = ("init", "job.yaml", "--script", "train.py", "--clients", len(SIZES), *SETTINGS)
    for command in (init, ("check", "job.yaml"), ("run", "job.yaml", "--dir", "run")):
        done = fedjob(*command, cwd=tmp_path, timeout=280)
        assert done.returncode == 0, done.stdout + done.stderr
        assert "warning: " not in done.stdout + done.stderr

    monkeypatch.chdir(tmp_path)
    # After JAX has computed in a process, later tests could not fork it for their loaders.
    with ProcessPoolExecutor(1, get_context("spawn")) as process:
        expected, loss = process.submit(plain_fedavg, code).result()
    model = api.open("run").model()
    assert set(model) == set(expected)
    for name, array in expected.items():
        np.testing.assert_allclose(model[name], array, atol=1e-5, err_msg=name)
    assert Folder(tmp_path / "run").rounds()[-1].metrics["loss"] == pytest.approx(loss, rel=1e-4)
