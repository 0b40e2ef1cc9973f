"""Training alone with PyTorch: users' modules with state, and the three pretrained models."""

import numpy as np
import pytest
import torch

from fedjob_client.torch import TorchTrainer
from fedjob_protocol._records.local_baseline import BaselineConfig
from tests.adapters import tiny_bases
from tests.support.example_sites import jsonl
from tests.support.hosted import a_host_config
from tests.support.lone_clients import Clients, assert_same_everywhere

ADAM = {"optimizer": {"name": "Adam"}, "learningRate": 0.01}
HALVES = {"scheme": "IID", "index": 0, "count": 2, "seed": 3}


class KeepsAdam(TorchTrainer):
    """Has dropout, BatchNorm, and an optimizer that lasts."""

    def make_model(self):
        nn = torch.nn
        return nn.Sequential(nn.Flatten(), nn.Linear(64, 8), nn.BatchNorm1d(8), nn.Dropout(0.2), nn.Linear(8, 10))

    def make_optimizer(self, parameters, config):
        if "optimizer" not in vars(self):
            self.optimizer = torch.optim.Adam(parameters, 0.01)
        return self.optimizer


class Regression(TorchTrainer):
    task = "regression"

    def make_model(self):
        return torch.nn.Sequential(torch.nn.Flatten(), torch.nn.Linear(64, 1))


class OwnLoss(KeepsAdam):
    def loss(self, outputs, targets):
        return torch.nn.functional.cross_entropy(outputs, targets, label_smoothing=0.3)


def with_intervals(baseline):
    return {name for name, each in baseline.metrics.items() if each.difference_interval}


@pytest.mark.parametrize("exclude", [[], ["2.*"]], ids=["shared", "personal BatchNorm"])
def test_a_module_with_state_trains_alone_as_in_a_job_of_its_own(exclude, tmp_path):
    model = {"name": "own", "exclude": exclude}
    found = assert_same_everywhere(a_host_config(KeepsAdam, hosts=2, model=model), tmp_path)
    single = Clients(a_host_config(KeepsAdam, hosts=1, model=model), tmp_path / "single").run()
    for name, array in single.model.params.items():
        np.testing.assert_array_equal(found.alone[0][name], array)
    assert "2.running_mean" in found.alone[0]
    assert found.baselines[0].metrics["loss"].alone == single.views[0].metrics["loss"]
    assert with_intervals(found.baselines[0]) == {"loss", "accuracy"}
    assert len(found.baselines[0].confusion.alone) == 10


@pytest.mark.parametrize(("trainer", "names"), [(Regression, {"loss"}), (OwnLoss, {"accuracy"})])
def test_a_loss_has_an_interval_only_if_it_is_the_one_that_we_compute(trainer, names, tmp_path):
    found = Clients(a_host_config(trainer, hosts=2, baseline={}), tmp_path).run(2, learningRate=0.01)
    assert with_intervals(found.baselines[0]) == names


def pretrained(folder, name, kind, data, **parameters):
    base = str(tiny_bases.write_base(kind, folder / "base"))
    data = data | {"partition": HALVES, "maxTrainSamples": 48}
    return a_host_config(
        hosts=2, model={"name": name, "parameters": {"base": base, **parameters}}, data=data, device="CPU"
    )


def texts(folder, **parameters):
    per_patient = 2 if "group" in parameters else 1
    rows = [
        {"text": f"{text} {'ab' * (at % 7)}{at}", "label": label % 2, "patient": at // per_patient}
        for at, (text, label) in enumerate(zip(*tiny_bases.texts(300), strict=True))
    ]
    return {"name": "texts", "path": str(jsonl(folder / "a.jsonl", rows)), "parameters": {"heldOut": 0.6, **parameters}}


def test_pictures_have_a_confusion_matrix(tmp_path):
    data = {"name": "images", "path": str(tiny_bases.write_pictures(tmp_path / "site", 150, 0))}
    config = pretrained(tmp_path, "image-classifier", "resnet", data | {"parameters": {"heldOut": 0.6}}, imageSize=16)
    baseline = assert_same_everywhere(config, tmp_path, rounds=2, **ADAM).baselines[1]
    assert with_intervals(baseline) == {"loss", "accuracy"}
    assert len(baseline.confusion.federated) == 3


@pytest.mark.parametrize("group", [{}, {"group": "patient"}], ids=["texts", "patients"])
def test_two_classes_have_curves_and_only_independent_texts_an_interval_of_the_auc(group, tmp_path):
    config = pretrained(tmp_path, "text-classifier", "bert", texts(tmp_path, label="label", **group), lora={"rank": 2})
    baseline = Clients(config.model_copy(update={"baseline": BaselineConfig()}), tmp_path).run(2, **ADAM).baselines[0]
    assert "loss" in with_intervals(baseline)
    assert ("auc" in with_intervals(baseline), baseline.roc is not None) == (not group, True)


@pytest.mark.parametrize("group", [{}, {"group": "patient"}], ids=["texts", "patients"])
def test_a_language_model_has_an_interval_of_its_loss(group, tmp_path):
    config = pretrained(tmp_path, "language-model", "gpt2", texts(tmp_path, **group), lora={"rank": 2})
    if group:
        found = Clients(config.model_copy(update={"baseline": BaselineConfig()}), tmp_path).run(2, **ADAM)
    else:
        found = assert_same_everywhere(config, tmp_path, rounds=2, **ADAM)
    loss = found.baselines[0].metrics["loss"]
    assert loss.alone_interval[0] < loss.alone < loss.alone_interval[1]
    assert loss.difference_interval[0] < loss.federated - loss.alone < loss.difference_interval[1]
    assert found.baselines[0].confusion is None
