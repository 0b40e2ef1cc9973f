"""The fate of each tensor of a module, and state dicts as initial models."""

from dataclasses import replace
from types import SimpleNamespace

import numpy as np
import pytest
import torch
from safetensors.torch import save_file, save_model
from torch import nn

from fedjob_client._training.model_files import read_model_file
from fedjob_client._training.personal import Personal
from fedjob_client._training.training import evaluated, finite_metrics, initial
from fedjob_client.errors import ArchitectureError, DataError, TrainerError
from fedjob_client.torch import TorchTrainer
from fedjob_client.trainer import EvalConfig, TrainConfig
from fedjob_protocol._numerics.state_dict import unpacked
from fedjob_protocol._numerics.tensors import decode
from tests.adapters.zoo import Architecture, Causal, Fourier, WarmingUp, perceptron
from tests.support.repository import ROOT
from tests.support.runs import fedjob
from tests.unit.client.builders import a_context

FIRST = TrainConfig(round=1)


def trainer_of(make, *, exclude=(), is_member=False, **attributes):
    methods = {
        "make_model": lambda _: make(),
        "make_loader": lambda _, split, *__: Architecture(make).batches(0, split),
    }
    context = a_context()
    context = replace(context, model=context.model.model_copy(update={"exclude": exclude}), is_member=is_member)
    return type("Mine", (TorchTrainer,), methods | attributes)(context)


def with_batchnorm():
    return perceptron(nn.BatchNorm1d(8))


def tied():
    net = perceptron(nn.Linear(8, 8))
    net[1].weight = net[0].weight
    return net


def with_buffer(value, **options):
    net = perceptron()
    net.register_buffer("extra", value, **options)
    return net


def changing(change):
    def fit(self, _config):
        change(self.model)
        return 1, {}

    return fit


def test_each_tensor_has_a_fate():
    def make():
        net = with_batchnorm()
        net[:2].requires_grad_(False)
        return net

    assert trainer_of(make, shared="trainable", exclude=("3.bias",)).tensor_fates() == {
        **dict.fromkeys(["0.weight", "0.bias", "1.weight", "1.bias"], "constant"),
        **dict.fromkeys(["1.running_mean", "1.running_var", "3.weight"], "shared"),
        "1.num_batches_tracked": "unread",
        "3.bias": "local",
    }


def test_try_prints_the_fates(tmp_path):
    lines = fedjob("try", ROOT / "examples/50-pytorch/job.yaml", cwd=tmp_path).stdout
    shared, _, unread = lines.partition(" shared ")[2].partition(" unread ")
    assert "running_var" in shared
    assert "num_batches_tracked" in unread


@pytest.mark.parametrize(
    ("value", "persistent", "shared"),
    [(0, True, "all"), (False, True, "all"), (torch.inf, True, "all"), (0.0, False, "all"), (0.0, True, "trainable")],
)
def test_a_constant_that_changes_and_is_read_is_an_error(value, persistent, shared):
    fit = changing(lambda net: net.extra.data.fill_(not net.extra))
    trainer = trainer_of(lambda: with_buffer(torch.tensor(value), persistent=persistent), shared=shared, fit=fit)
    with pytest.raises(TrainerError, match=r"changed extra, which is neither shared nor local.*exclude.*also_shared"):
        trainer.train(trainer.init(1), FIRST)


def test_a_tensor_that_a_training_adds_is_an_error():
    trainer = trainer_of(perceptron, fit=changing(lambda net: net.append(nn.Linear(1, 1))))
    with pytest.raises(TrainerError, match=r"added the tensors \['3.bias', '3.weight'\]"):
        trainer.train(trainer.init(1), FIRST)


def test_a_cache_may_grow():
    fit = changing(lambda net: setattr(net, "extra", torch.ones(5)))
    trainer = trainer_of(lambda: with_buffer(torch.ones(2), persistent=False), fit=fit)
    assert "extra" not in trainer.train(trainer.init(1), FIRST).delta


def test_a_local_counter_survives_a_restart():
    store = {}
    for number in (1, 2):
        trainer = Personal(trainer_of(WarmingUp, exclude=("steps",)), ["steps"], seed=1, store=store)
        assert "steps" not in trainer.train(trainer.init(1), TrainConfig(round=number)).delta
    assert trainer.model.steps.item() == 4


@pytest.mark.parametrize(
    ("make", "settings", "message"),
    [
        (tied, {"exclude": ("1.*",)}, "0.weight is shared and 1.weight is local, but they are one tensor"),
        (perceptron, {"also_shared": ["step"]}, "'step' matches none of the tensors"),
        (perceptron, {"shared": "All"}, "expected 'all' or 'trainable'"),
        (lambda: nn.LazyLinear(3), {}, "call the module once in make_model"),
    ],
)
def test_settings_that_do_not_fit_are_refused(make, settings, message):
    with pytest.raises(TrainerError, match=message):
        trainer_of(make, **settings).init(1)


def test_random_constants_are_the_same_at_the_client_that_creates_the_model_and_in_its_description():
    first, other = trainer_of(Causal), trainer_of(Causal)
    first.init(99)
    constants = unpacked(first.describe_tensors().constants)
    assert first.model.order.tolist() == other.model.order.tolist() == constants["order"].tolist()


def test_the_constants_of_a_member_stay_at_its_site():
    description = trainer_of(Causal, is_member=True).describe_tensors()
    assert (description.constants, description.loading) == ((), "Part")


def test_a_stored_model_without_statistics_loads_but_does_not_train():
    trainer = trainer_of(with_batchnorm, shared="trainable")
    stored = {name: array for name, array in trainer.init(1).items() if "running" not in name}
    trainer.load(stored)
    with pytest.raises(TrainerError, match=r"lacks .*running_mean.*initFrom"):
        trainer.train(stored, FIRST)


@pytest.mark.parametrize("shuffle", [True, False])
def test_an_empty_loader_has_weight_0(shuffle):
    trainer = trainer_of(perceptron, make_loader=lambda *_: torch.utils.data.DataLoader([], shuffle=shuffle))
    assert trainer.train(trainer.init(1), FIRST).num_examples == trainer.num_examples == 0


def test_a_matrix_among_the_metrics_costs_only_itself():
    trainer = trainer_of(perceptron, metrics=lambda *_: {"confusion": torch.eye(3), "hits": torch.tensor([2])})
    params = trainer.init(1)
    for metrics in (trainer.train(params, FIRST).metrics, trainer.evaluate(params, EvalConfig(round=1))):
        assert finite_metrics(metrics)[0].keys() == {"loss", "hits"}


def test_an_own_evaluation_runs_without_dropout():
    def evaluate(self, _params, _config):
        return {"kept": self.model[1](torch.ones(1)).item()}

    trainer = trainer_of(lambda: perceptron(nn.Dropout(1)), evaluate=evaluate)
    assert evaluated(trainer, {}, EvalConfig(round=1)) == ({"kept": 1}, [])


def test_try_checks_the_initial_model(tmp_path):
    save_model(perceptron(), tmp_path / "other")
    setting = f"spec.model.initFrom.file={tmp_path / 'other'}"
    done = fedjob("try", ROOT / "examples/50-pytorch/job.yaml", "--set", setting, cwd=tmp_path)
    assert done.stderr.startswith("fedjob: the checkpoint of model.initFrom does not fit"), done.stderr


def started_from(file, trainer):
    update = initial(trainer, read_model_file(str(file), None), SimpleNamespace(seed=1, preparation=None))
    trainer.load(decode(b"".join(update.blocks))[0])
    return trainer.model


@pytest.mark.parametrize(
    ("make", "dtype"),
    [*((with_batchnorm, kind) for kind in (torch.half, torch.bfloat16, torch.double)), (tied, None), (Fourier, None)],
)
def test_a_saved_state_dict_is_the_initial_model(make, dtype, tmp_path):
    torch.manual_seed(123)
    saved = make().to(dtype)
    save_model(saved, tmp_path / "saved")
    found = started_from(tmp_path / "saved", trainer_of(make))
    torch.testing.assert_close(found.state_dict(), saved.state_dict(), check_dtype=False, atol=0, rtol=0)


def test_the_constants_of_a_saved_state_dict_have_to_be_those_of_the_module(tmp_path):
    state = {f"module.{name}": value.clone() for name, value in trainer_of(Causal).model.state_dict().items()}
    state["module.head.bias"].fill_(7)
    save_file(state, tmp_path / "same")
    assert np.all(started_from(tmp_path / "same", trainer_of(Causal)).head.bias.detach().numpy() == 7)
    save_file(state | {"module.used": ~state["module.used"]}, tmp_path / "other")
    with pytest.raises(ArchitectureError, match="other values of used than the module"):
        started_from(tmp_path / "other", trainer_of(Causal))


def test_a_pickle_is_refused_with_the_way_to_convert_it(tmp_path):
    torch.save(perceptron().state_dict(), tmp_path / "net.pt")
    with pytest.raises(DataError, match=r"safetensors\.torch\.save_model"):
        read_model_file(str(tmp_path / "net.pt"), None)
