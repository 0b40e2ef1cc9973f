"""PyTorch, scikit-learn and Flower on a host give the updates of separate processes."""

import os
import subprocess
import sys
from dataclasses import replace
from functools import partial
from unittest import mock

import pytest
import torch
from flwr.app import ArrayRecord, ConfigRecord, Message, MetricRecord, RecordDict
from flwr.clientapp import ClientApp
from sklearn.neural_network import MLPClassifier
from torch import nn
from torch.utils.data import DataLoader, TensorDataset

from fedjob_client._host.clients import HostedClients
from fedjob_client._program.service import load_job
from fedjob_client.errors import TrainerError
from fedjob_client.settings import Settings
from fedjob_client.sklearn import SklearnTrainer
from fedjob_client.torch import TorchTrainer
from fedjob_client.torch._shortcuts import PlainSgd, in_whole_batches
from fedjob_client.trainer import TrainConfig, Update
from fedjob_protocol.config import Device
from tests.support.hosted import a_host_config, alone, assert_same_on_hosts, hosted, initial_model, state_files, trained
from tests.support.repository import ROOT
from tests.unit.client.builders import a_context

POOL = TensorDataset(torch.linspace(0, 1, 64_000).reshape(1000, 64), torch.arange(1000) % 10)


@pytest.fixture(autouse=True)
def _own_environment():
    with mock.patch.dict(os.environ):
        yield


class Net(TorchTrainer):
    def make_model(self):
        return nn.Sequential(nn.Linear(64, 16), nn.BatchNorm1d(16), nn.Dropout(0.2), nn.ReLU(), nn.Linear(16, 10))

    def make_loader(self, split, batch_size, generator=None):
        examples = super().make_loader(split, batch_size, generator).dataset
        return DataLoader(examples, batch_size, shuffle=True, drop_last=True, generator=generator)


class Adapter(Net):
    shared = "trainable"

    def make_model(self):
        model = super().make_model()
        model[0].requires_grad_(requires_grad=False)
        return model.eval()


class KeptOptimizer(Net):
    def __init__(self, context):
        super().__init__(context)
        self.optimizer = torch.optim.Adam(self.model.parameters(), 0.01)
        self.scheduler = torch.optim.lr_scheduler.LambdaLR(self.optimizer, lambda epoch: 0.5**epoch)

    def make_optimizer(self, parameters, config):
        return self.optimizer

    def fit(self, config):
        answer = super().fit(config)
        self.scheduler.step()
        return answer


class LateOptimizer(Net):
    optimizer = None

    def make_optimizer(self, parameters, config):
        self.optimizer = self.optimizer or torch.optim.SGD(parameters, 0.1, momentum=0.9)
        return self.optimizer


class KeptLoader(Net):
    def __init__(self, context):
        super().__init__(context)
        own = torch.utils.data.Subset(POOL, range(context.index, 1000, 50))
        self.loader = DataLoader(own, 10, shuffle=True, generator=torch.Generator().manual_seed(context.index))

    def make_loader(self, split, batch_size, generator=None):
        return self.loader


class Warming(nn.Linear):
    steps = 0

    def forward(self, x):
        self.steps += 1
        return super().forward(x) * min(self.steps / 20, 1)


class CountingLayer(Net):
    def make_model(self):
        return nn.Sequential(Warming(64, 10))


class Freezing(Net):
    def fit(self, config):
        answer = super().fit(config)
        self.model[0].requires_grad_(requires_grad=False)
        return answer


class Plain:
    """Without the adapter; it draws from PyTorch's global generator."""

    def __init__(self, context):
        torch.manual_seed(context.index)
        self.model = nn.Linear(64, 10)
        self.optimizer = torch.optim.Adam(self.model.parameters())
        self.x, self.y = POOL.tensors

    def init(self, seed):
        return {name: value.numpy().copy() for name, value in self.model.state_dict().items()}

    def train(self, params, config):
        self.model.load_state_dict({name: torch.from_numpy(array) for name, array in params.items()})
        rows = torch.randperm(1000)[:16]
        self.optimizer.zero_grad()
        nn.functional.cross_entropy(self.model(self.x[rows]), self.y[rows]).backward()
        self.optimizer.step()
        return Update(params=self.init(0), num_examples=16)


class Accumulating(Plain):
    """Its gradients outlast a training."""

    def __init__(self, context):
        super().__init__(context)
        self.optimizer = torch.optim.SGD(self.model.parameters(), 0.1)

    def train(self, params, config):
        nn.functional.cross_entropy(self.model(self.x[:16]), self.y[:16]).backward()
        self.optimizer.step()
        return Update(params=self.init(0), num_examples=16)


class Hooking(Net):
    def fit(self, config):
        self.model[0].register_forward_hook(lambda _module, _inputs, outputs: outputs / 2)
        return super().fit(config)


class Perceptron(SklearnTrainer):
    def make_estimator(self, config):
        return MLPClassifier((8,), batch_size=4)


flower_app = ClientApp()


@flower_app.train()
def _train(message, context):
    state = context.state.config_records.setdefault("own", ConfigRecord({"calls": 0}))
    state["calls"] += 1 + context.node_config["partition-id"]
    arrays = [array + state["calls"] + torch.rand(1).item() for array in message.content["arrays"].to_numpy_ndarrays()]
    content = RecordDict({"arrays": ArrayRecord(arrays), "metrics": MetricRecord({"num-examples": 1})})
    return Message(content, reply_to=message)


@pytest.mark.parametrize("trainer", [Net, Adapter, Perceptron])
def test_a_trainer_without_state_writes_nothing(tmp_path, trainer):
    assert_same_on_hosts(a_host_config(trainer), tmp_path)
    assert state_files(tmp_path) == []


@pytest.mark.parametrize(
    "trainer", [KeptOptimizer, LateOptimizer, KeptLoader, CountingLayer, Freezing, Plain, Accumulating]
)
@pytest.mark.filterwarnings("ignore:Seems like `optimizer.step")
def test_state_belongs_to_the_client_and_outlasts_its_host(tmp_path, trainer):
    assert_same_on_hosts(a_host_config(trainer), tmp_path)
    assert max(file.stat().st_size for file in state_files(tmp_path)) < 50_000, "no copy of the shared data"


@pytest.mark.parametrize("trainer", [Net, KeptOptimizer, LateOptimizer])
@pytest.mark.filterwarnings("ignore:Seems like `optimizer.step")
def test_the_client_that_creates_the_model_continues_as_in_its_own_process(tmp_path, trainer):
    config = a_host_config(trainer)
    own, host = load_job(config.of_client(0), Settings()), HostedClients(config, Settings(state_dir=tmp_path))
    base = own.trainer.init(9)
    host.call(0, lambda loaded: loaded.trainer.init(9), step=(0, 0))
    for number in (1, 2, 3):
        assert host.call(0, partial(trained, base, number), step=(number, 0)) == trained(base, number, own)


def test_personal_layers_and_a_kept_optimizer_go_together(tmp_path):
    assert_same_on_hosts(a_host_config(LateOptimizer, model={"name": "net", "exclude": ["4.*"]}), tmp_path)


def test_a_module_that_gains_hooks_is_refused(tmp_path):
    with pytest.raises(TrainerError, match=r"model has other layers, hooks or types.*make_model"):
        assert_same_on_hosts(a_host_config(Hooking), tmp_path)


def test_the_state_of_a_flower_context_belongs_to_the_client(tmp_path):
    model = {"name": "flower", "parameters": {"clientapp": f"{__name__}:flower_app"}}
    config, base = a_host_config("fedjob_client.flower:App", model=model), {"0": torch.zeros(3).numpy()}
    assert hosted(lambda: HostedClients(config, Settings(state_dir=tmp_path)), base) == alone(config, base)


class Unhurried(Net):
    """Takes none of the shortcuts."""

    def make_optimizer(self, parameters, config):
        return torch.optim.SGD(parameters, config.learning_rate)

    def make_loader(self, split, batch_size, generator=None):
        loader = super().make_loader(split, batch_size, generator)
        loader.collate_fn = partial(torch.utils.data.default_collate)
        return loader


def test_the_shortcuts_change_no_bit():
    context = replace(a_context(clients=9), device=Device.CPU)
    base, config = Net(context).init(1), TrainConfig(round=1, seed=4, epochs=3, batch_size=7, learning_rate=0.3)
    fast, usual = (kind(context).train(base, config) for kind in (Net, Unhurried))
    assert fast.metrics == usual.metrics
    assert all(fast.delta[name].tobytes() == usual.delta[name].tobytes() for name in base)


def test_the_comparison_of_the_shortcuts_takes_them_on_one_side_only():
    context = replace(a_context(clients=9), device=Device.CPU)
    for kind, is_fast in ((Net, True), (Unhurried, False)):
        trainer = kind(context)
        loader = trainer.make_loader("train", 7)
        assert (in_whole_batches(loader) is not loader) == is_fast
        with mock.patch.object(PlainSgd, "step", autospec=True, side_effect=PlainSgd.step) as step:
            trainer.train(trainer.init(1), TrainConfig(round=1))
        assert step.called == is_fast


def test_whole_batches_draw_the_same_global_random_numbers():
    found = []
    for wrap in (in_whole_batches, lambda loader: loader):
        torch.manual_seed(1)
        loader = wrap(DataLoader(POOL, 300, shuffle=True))
        found.append(([y.tolist() for _ in range(2) for _, y in loader], torch.rand(1).item()))
    assert found[0] == found[1]


@pytest.mark.slow
def test_plain_sgd_does_not_import_the_compiler():
    program = """
import sys, torch
from fedjob_client.torch import TorchTrainer
from fedjob_client.trainer import TrainConfig
from tests.unit.client.builders import a_context
class Net(TorchTrainer):
    def make_model(self):
        return torch.nn.Linear(64, 10)
trainer = Net(a_context(clients=9))
trainer.train(trainer.init(0), TrainConfig(round=1))
assert "torch._dynamo" not in sys.modules
"""
    subprocess.run([sys.executable, "-c", program], cwd=ROOT, check=True, timeout=120)


class Counted(TorchTrainer):
    created = 0

    def make_model(self):
        Counted.created += 1
        return torch.nn.Sequential(torch.nn.Linear(64, 8), torch.nn.Dropout(self.rate()), torch.nn.Linear(8, 10))

    def rate(self):
        return 0.2


class OwnRate(Counted):
    def rate(self):
        return 0.1 * int(os.environ["FEDJOB_CLIENT_INDEX"])


class OwnLayer(Counted):
    def make_model(self):
        return super().make_model().append(torch.nn.Tanh() if self.context.index else torch.nn.Sigmoid())


class OwnHook(Counted):
    def make_model(self):
        model, factor = super().make_model(), self.context.index + 1
        model[0].weight.register_hook(lambda gradient: gradient * factor)
        return model


@pytest.mark.parametrize("trainer", [Counted, OwnRate, OwnLayer, OwnHook])
def test_clients_share_a_module_only_if_their_own_would_be_the_same(tmp_path, trainer):
    config = a_host_config(trainer)
    base, host = initial_model(config), HostedClients(config, Settings(state_dir=tmp_path))
    expected = alone(config, base)
    assert hosted(lambda: host, base) == expected
    before = Counted.created
    assert hosted(lambda: host, base) == expected
    assert (Counted.created == before) == (trainer is Counted)
