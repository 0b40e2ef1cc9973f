"""A host loads a pretrained base once, and its clients compute what they would in processes of their own."""

import json
import os
from functools import partial
from unittest import mock

import pytest
import transformers

from fedjob_client._host.clients import HostedClients
from fedjob_client._program.service import load_job
from fedjob_client.settings import Settings
from fedjob_client.trainer import EvalConfig
from fedjob_protocol._tables.summary import Question
from fedjob_workloads._tables.survey.pooling import own_preparation
from tests.adapters import tiny_bases
from tests.support.hosted import CLIENTS, trained
from tests.unit.client.builders import a_config


def host_config(folder, name, kind, lora):
    data = {"name": "texts", "path": str(folder / "data.jsonl")}
    pairs = zip(*tiny_bases.texts(120), strict=True)
    lines = (json.dumps({"text": text, "label": tiny_bases.COLOURS[label]}) + "\n" for text, label in pairs)
    (folder / "data.jsonl").write_text("".join(lines), encoding="utf-8")
    if name == "image-classifier":
        data = {"name": "images", "path": str(tiny_bases.write_pictures(folder / "data", 120, 1))}
    elif name == "text-classifier":
        data["parameters"] = {"label": "label"}
    data["partition"] = {"scheme": "IID", "index": 0, "count": CLIENTS, "seed": 3}
    parameters = {"base": str(tiny_bases.write_base(kind, folder / "base"))} | ({"lora": {"rank": 2}} if lora else {})
    parameters |= {"imageSize": 32} if name == "image-classifier" else {}
    return a_config(model={"name": name, "parameters": parameters}, data=data, hosts=CLIENTS, group="clients", seed=5)


def results(clients, preparation):
    """Return the initial model, and each client's update and metrics in two rounds."""
    first = clients[0].call(0, lambda job: job.trainer.init(5), step=(0, 0), preparation=preparation)
    found = [{name: array.tobytes() for name, array in first.items()}]
    for number in (1, 2):
        evaluation = partial(lambda config, job: job.trainer.evaluate(first, config), EvalConfig(round=number))
        for part, function in enumerate([partial(trained, first, number), evaluation]):
            found += [
                each.call(at, function, step=(number, part), preparation=preparation) for at, each in enumerate(clients)
            ]
    return found


@pytest.mark.matrix
@pytest.mark.parametrize("lora", [False, True], ids=["whole", "lora"])
@pytest.mark.parametrize(
    ("name", "kind"), [("image-classifier", "timm"), ("text-classifier", "bert"), ("language-model", "gpt2")]
)
def test_a_host_loads_the_base_once(tmp_path, monkeypatch, name, kind, lora):
    config, loads, load = host_config(tmp_path, name, kind, lora), [], transformers.PreTrainedModel.from_pretrained

    def counted(cls, *arguments, **named):
        loads.append(cls)
        return load.__func__(cls, *arguments, **named)

    with mock.patch.dict(os.environ):
        single = [load_job(config.of_client(at), Settings()) for at in range(CLIENTS)]
        preparation = own_preparation(single[0].trainer.summary(Question()), name)
        expected = results(single, preparation)
        monkeypatch.setattr(transformers.PreTrainedModel, "from_pretrained", classmethod(counted))
        host = HostedClients(config, Settings(state_dir=tmp_path / "state"))
        assert results([host] * CLIENTS, preparation) == expected
    assert len(loads) == (1 if lora else 2)  # the initial model of a whole module is drawn anew
