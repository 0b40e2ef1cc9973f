"""TRL's ``SFTTrainer`` in the ``fit`` of a class, and its files of prompts and completions."""

import shutil
from functools import partial
from unittest import mock

import pytest
import trl

from fedjob_client._host.clients import HostedClients
from fedjob_client._program.service import load_job
from fedjob_client.errors import TrainerError
from fedjob_client.settings import Settings
from fedjob_client.trainer import Stateful
from fedjob_workloads._finetuning.trainers.tokens import tokens_of
from fedjob_workloads._tables.media.chat_messages import prompted_chat
from tests.adapters import trl_trainers
from tests.adapters.tiny_bases import TEMPLATE, tokenizer
from tests.adapters.trl_trainers import Adapted, AdaptedLate, Whole, WithTokenizer
from tests.support.hosted import a_host_config, initial_model, trained

pytestmark = pytest.mark.slow


@pytest.fixture(autouse=True)
def _no_telemetry(monkeypatch):
    monkeypatch.setattr("huggingface_hub.constants.HF_HUB_OFFLINE", True)
    monkeypatch.setenv("CI", "1")


def started(kind, folder=None, **values):
    config = a_host_config(kind, **values)
    return load_job(config.of_client(1), Settings(state_dir=folder)), initial_model(config)


def update(client, base, number):
    return client.call(1, partial(trained, base, number), step=(number, 0))


def digest(tensors):
    """Pytest takes minutes to show how long bytes differ."""
    return hash(tuple(tensors.values()))


class Declared(Whole, Stateful):
    def state_dict(self):
        return {}

    def load_state_dict(self, state):
        pass


@pytest.mark.parametrize("kind", [Whole, Adapted, WithTokenizer, Declared])
def test_the_traces_of_its_defaults_are_no_state(tmp_path, kind):
    client, base = started(kind, tmp_path)
    new, _ = started(kind)
    expected = digest(trained(base, 2, new))
    update(client, base, 1)
    assert digest(update(client, base, 2)) == expected
    summary = client.keeper.summary()
    assert summary.since == (1 if kind is WithTokenizer else None)
    restarted_as_host = HostedClients(a_host_config(kind), Settings(state_dir=tmp_path))
    assert digest(update(restarted_as_host, base, 2)) == expected


@pytest.mark.parametrize(("kind", "has_same_update"), [(Adapted, True), (Whole, False)])
def test_traces_that_stay_change_the_next_training_unless_it_has_an_adapter(kind, has_same_update):
    """Accelerate wraps a module only once, so TRL's second ``forward`` lies outside its mixed precision."""
    client, base = started(kind)
    first, second = (digest(trained(base, 1, client)) for _ in range(2))
    assert (first == second) is has_same_update


class Kept(Whole):
    def finish(self, loop):
        self.loops = {"last": loop}


class KeptAndDeclared(Kept, Declared):
    pass


def test_a_loop_that_the_trainer_keeps_is_refused_unless_the_state_is_declared():
    client, base = started(Kept)
    with pytest.raises(TrainerError, match=r"cannot be stored.*inherit from Stateful"):
        update(client, base, 1)
    client, base = started(KeptAndDeclared)
    update(client, base, 1)
    assert "_original_forward" in vars(client.trainer.model), "the loop still has its mixed precision"


def test_peft_config_is_refused_before_the_training(tmp_path):
    shutil.copy(trl_trainers.__file__, tmp_path / "late_adapter.py")
    client, base = started("late_adapter:AdaptedLate", trainerPath=str(tmp_path))
    with mock.patch.object(trl.SFTTrainer, "train") as train, pytest.raises(TrainerError, match="get_peft_model"):
        update(client, base, 1)
    train.assert_not_called()


class Merged(AdaptedLate):
    def finish(self, loop):
        loop.model.merge_and_unload()


def test_an_adapter_that_is_merged_in_the_end_is_accepted():
    client, base = started(Merged)
    assert any(update(client, base, 1)["model.layers.0.self_attn.q_proj.weight"])


def test_a_completion_teaches_the_same_tokens_as_in_trl(tmp_path):
    messages = [{"role": role, "content": text} for role, text in zip(["user", "assistant"] * 2, "pqrs", strict=True)]
    row = {"prompt": messages[:3], "completion": messages[3:]}
    letters = tokenizer(template=TEMPLATE)
    client, _ = started(Whole)
    rows = trl_trainers.datasets.Dataset.from_list([row])
    arguments = trl.SFTConfig(str(tmp_path), use_cpu=True)
    loop = trl.SFTTrainer(client.trainer.model, arguments, train_dataset=rows, processing_class=letters)
    tokens = tokens_of(letters, prompted_chat(row["prompt"], row["completion"], None, set()))
    labels = [token if is_learned else -100 for token, is_learned in zip(*tokens, strict=True)]
    assert labels == loop.train_dataset[0]["labels"]
