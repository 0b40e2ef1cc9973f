"""A client's personal model gives the client's loss in the library that loads it."""

import json
import runpy
from contextlib import chdir

import numpy as np
import pytest
import torch
import transformers

import fedjob
from fedjob_agent._member.final_model import keep_final_model
from fedjob_agent._models.export import export_model
from fedjob_agent._state.folder import AgentFolder
from fedjob_client._training.model_files import read_model_file
from fedjob_operator._build.config import client_config
from fedjob_operator._core.state.observed import PodRole
from fedjob_workloads._tables.site.example_table import ExampleTable
from tests.adapters import tiny_bases
from tests.support.packings import completed
from tests.support.runs import manifest, write_manifest

pytestmark = pytest.mark.slow

TRAINER = """
import torch
from fedjob_client.torch import TorchTrainer

class Net(torch.nn.Module):
    def __init__(self):
        super().__init__()
        self.body, self.norm, self.head = torch.nn.Linear(4, 8), torch.nn.BatchNorm1d(8), torch.nn.Linear(8, 2)
        self.register_buffer("seen", torch.tensor(0))
        self.register_buffer("mask", torch.arange(8) > 0)

    def forward(self, x):
        self.seen += len(x) * self.training
        return self.head(self.norm(self.body(x)) * self.mask)

def examples(index):
    x = torch.randn(40, 4, generator=torch.Generator().manual_seed(index))
    return x + index, (x[:, index] > 0).long()

class Client(TorchTrainer):
    def make_model(self):
        return Net()

    def make_loader(self, split, batch_size, generator=None):
        return torch.utils.data.DataLoader(torch.utils.data.TensorDataset(*examples(self.context.index)), batch_size)
"""


def finished(folder, trainer=None, **spec):
    group = {"name": "sites", "replicas": 2, "clientsPerPod": 2, "device": "CPU"}
    groups = [group | ({"trainer": trainer} if trainer else {})]
    document = manifest("job", rounds=2, clientGroups=groups, evaluation={"modes": ["Clients"]}, **spec)
    completed(write_manifest(folder, document), "run")
    return fedjob.open(folder / "run")


def test_a_state_dict_has_the_local_tensors_in_their_types(tmp_path):
    (tmp_path / "client.py").write_text(TRAINER, encoding="utf-8")
    model = {"name": "own", "exclude": ["norm.*", "head.*", "seen"]}
    run = finished(tmp_path, "client:Client", model=model, data={"name": "own"}, training={"batchSize": 8})
    own, code = run.model(client="sites-1"), runpy.run_path(str(tmp_path / "client.py"))
    net, (x, y), state = code["Net"]().eval(), code["examples"](1), torch.load(own.save(tmp_path / "own.pt"))
    net.load_state_dict(state)
    assert (state["seen"].dtype, state["seen"].item()) == (torch.int64, 80)
    assert torch.nn.functional.cross_entropy(net(x), y).item() == pytest.approx(own.card["metrics"]["loss"], rel=1e-5)
    found = run.predict(x.numpy(), model=own, trainer_path=tmp_path).details["probabilities"]
    np.testing.assert_allclose(found, net(x).softmax(1).detach(), atol=1e-6)


def test_a_folder_has_the_personal_head_and_is_the_same_at_a_site(tmp_path):
    tiny_bases.write_base("bert", tmp_path / "base")
    texts, labels = tiny_bases.texts(120)
    names = [tiny_bases.COLOURS[label] for label in labels]
    lines = [json.dumps({"text": text, "colour": name}) + "\n" for text, name in zip(texts, names, strict=True)]
    (tmp_path / "data.jsonl").write_text("".join(lines), encoding="utf-8")
    (tmp_path / "test.jsonl").write_text("".join(lines[:30]), encoding="utf-8")
    base, parameters = {"base": str(tmp_path / "base"), "lora": {}}, {"label": "colour", "testPath": "test.jsonl"}
    run = finished(
        tmp_path,
        model={"name": "text-classifier", "parameters": base, "exclude": ["*classifier*"]},
        data={"name": "texts", "path": "data.jsonl", "parameters": parameters, "partition": {"scheme": "IID"}},
        training={"epochs": 2, "batchSize": 8, "learningRate": 0.01, "optimizer": {"name": "Adam"}},
    )
    own = run.model(client=1)
    classify = transformers.pipeline("text-classification", own.save_pretrained(tmp_path / "tuned"), device="cpu")
    job, state = run._source.load(), run.dir / "clients"
    config = client_config(job, role=PodRole.CLIENT, index=1)
    with chdir(tmp_path):
        rows = ExampleTable(config.data).test.numbers
    scores = {row: {each["label"]: each["score"] for each in classify(texts[row], top_k=3)} for row in rows}
    loss = -np.mean([np.log(scores[row][names[row]]) for row in rows])
    assert loss == pytest.approx(own.card["metrics"]["loss"], abs=1e-4)

    final = read_model_file(str(run.dir / "aggregator" / run.status.model.path), run.digest)
    keep_final_model(state / job.training_uid / "client-1", config, final)
    export_model(AgentFolder(state), "job", tmp_path / "at-site", kind="pretrained", is_alone=False, force=False)
    for name in ("model.safetensors", "config.json"):
        assert (tmp_path / "at-site" / name).read_bytes() == (tmp_path / "tuned" / name).read_bytes()
