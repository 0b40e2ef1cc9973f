"""The state and the frozen base of PyTorch trainers, in new processes and on hosts."""

from functools import partial
from unittest import mock

import pytest
import torch
from torch import nn

from fedjob_client._host.clients import HostedClients
from fedjob_client._program.service import load_job
from fedjob_client.settings import Settings
from fedjob_client.torch import TorchTrainer
from fedjob_client.trainer import EvalConfig, Stateful
from tests.support.hosted import (
    CLIENTS,
    ROUNDS,
    a_host_config,
    alone,
    assert_same_on_hosts,
    hosted,
    initial_model,
    state_files,
    trained,
)

GLOBAL = nn.Linear(64, 10)


class LazyAdam(TorchTrainer):
    optimizer = None

    def make_model(self):
        return nn.Sequential(nn.Linear(64, 512), nn.Dropout(0.1), nn.Linear(512, 10))

    def make_optimizer(self, parameters, config):
        self.optimizer = self.optimizer or torch.optim.Adam(parameters, 0.01)
        return self.optimizer


class EagerAdam(LazyAdam):
    def __init__(self, context):
        super().__init__(context)
        self.make_optimizer(self.model.parameters(), None)


class ExplicitAdam(EagerAdam, Stateful):
    def state_dict(self):
        return {"optimizer": self.optimizer.state_dict()}

    def load_state_dict(self, state):
        self.optimizer.load_state_dict(state["optimizer"])


class OfGlobal(LazyAdam):
    def make_model(self):
        return GLOBAL


@pytest.mark.parametrize("trainer", [LazyAdam, EagerAdam, ExplicitAdam, OfGlobal])
def test_adam_outlasts_a_process_and_a_repeated_round(tmp_path, trainer):
    config = a_host_config(trainer)
    base = initial_model(config)
    expected = alone(config, base)
    for number in ROUNDS:
        client = load_job(config.of_client(1), Settings(state_dir=tmp_path))
        for _ in range(2):
            assert client.call(1, partial(trained, base, number), step=(number, 0)) == expected[1, number]


class Frozen(EagerAdam):
    shared = "trainable"

    def make_model(self):
        self.vocabulary = {"classes": self.data.num_classes}
        model = super().make_model()
        model[0].requires_grad_(requires_grad=False)
        return model

    def loss(self, outputs, targets):
        return super().loss(outputs, targets) / self.vocabulary["classes"]


class OwnBase(Frozen):
    def make_model(self):
        model = super().make_model()
        model[0].weight[3, 20] += self.context.index
        return model


class ChangedBase(Frozen):
    def __init__(self, context):
        super().__init__(context)
        self.model[0].weight.data[3, 20] += 1


class Thawed(Frozen):
    def __init__(self, context):
        super().__init__(context)
        self.model[0].bias.requires_grad_()


class Capturing(Frozen):
    def make_model(self):
        model = super().make_model()
        model[2].register_forward_hook(lambda _layer, _inputs, outputs: outputs + model[2].bias)
        return model


class Scaling(Frozen):
    def make_model(self):
        self.data.train.x[:] *= 2
        return super().make_model()


def count_loads(tmp_path, trainer):
    config = a_host_config(trainer)
    base = initial_model(config)
    expected = alone(config, base)
    with mock.patch.object(trainer, "make_model", autospec=True, side_effect=trainer.make_model) as make:
        host = HostedClients(config, Settings(state_dir=tmp_path))
        assert hosted(lambda: host, base) == expected
        host.call(0, lambda job: job.trainer.evaluate(base, EvalConfig(round=3)), step=(3, 1))
    return make.call_count


def test_a_frozen_base_is_loaded_once_for_each_client_and_never_stored(tmp_path):
    assert count_loads(tmp_path, Frozen) == CLIENTS
    assert max(file.stat().st_size for file in state_files(tmp_path)) < 64 * 512 * 4


@pytest.mark.parametrize("trainer", [OwnBase, ChangedBase, Thawed, Capturing, Scaling])
def test_a_base_is_loaded_again_if_a_copy_would_differ(tmp_path, trainer):
    assert count_loads(tmp_path, trainer) > CLIENTS


class Lora(TorchTrainer):
    shared = "trainable"

    def make_model(self):
        import peft  # noqa: PLC0415 - takes seconds
        import transformers  # noqa: PLC0415

        sizes = {"hidden_size": 8, "intermediate_size": 8, "num_attention_heads": 2, "num_hidden_layers": 1}
        base = transformers.LlamaForCausalLM(transformers.LlamaConfig(vocab_size=17, **sizes))
        return peft.get_peft_model(base, peft.LoraConfig(r=2, task_type="CAUSAL_LM"))

    def forward(self, batch):
        return self.model(input_ids=(batch[0][:, :8] * 16).long()).logits[:, -1], batch[1]


@pytest.mark.slow
def test_the_base_of_a_language_model_is_loaded_once_for_each_client(tmp_path):
    import peft  # noqa: F401, PLC0415 - before the seeds are set

    assert count_loads(tmp_path, Lora) <= CLIENTS + 1, "the first module predates the search for shared objects"


class Lit(TorchTrainer):
    def make_model(self):
        import lightning  # noqa: PLC0415 - takes seconds
        import torchmetrics  # noqa: PLC0415

        class Module(lightning.LightningModule):
            def __init__(self):
                super().__init__()
                self.layer, self.accuracy = nn.Linear(64, 10), torchmetrics.Accuracy("multiclass", num_classes=10)

            def training_step(self, batch):
                outputs = self.layer(batch[0])
                self.accuracy(outputs, batch[1])
                self.log("accuracy", self.accuracy, on_epoch=True)
                return nn.functional.cross_entropy(outputs, batch[1])

            def configure_optimizers(self):
                return torch.optim.SGD(self.parameters(), 0.1)

        return Module()

    def fit(self, config):
        import lightning  # noqa: PLC0415

        quiet = dict.fromkeys(("logger", "enable_checkpointing", "enable_progress_bar", "enable_model_summary"), False)
        lightning.Trainer(max_epochs=1, accelerator="cpu", **quiet).fit(self.model, self.make_loader("train", 8))
        return len(self.data.train), {}


@pytest.mark.slow
@pytest.mark.filterwarnings("ignore:::lightning")
def test_a_lightning_module_with_a_metric_outlasts_its_host(tmp_path):
    assert_same_on_hosts(a_host_config(Lit), tmp_path)
