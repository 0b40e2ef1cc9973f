"""Under differential privacy, a fault of the code fails as in any job, and a right trainer tells nothing more."""

import os
from unittest import mock

import numpy as np
import pytest

from fedjob_client._checks.trial import TrialOptions
from fedjob_client._checks.trial_steps import run_steps
from fedjob_client._lifecycle.loader import TrainerLoader
from fedjob_client._lifecycle.pickling import NotStorableError
from fedjob_client._tasks.training import train_for
from fedjob_client._training.model_files import LoadedModel
from fedjob_client._training.training import TrainingProgress
from fedjob_client.errors import public_message
from fedjob_client.settings import Settings
from fedjob_protocol._messages.client_api import TrainTask
from fedjob_protocol._privacy.settings import Privacy
from fedjob_protocol.training import TrainingConfig
from tests.unit.client.builders import a_config
from tests.unit.client.differential.jobs import private_config, started, train_once

PRIVACY = Privacy(differential={"unit": "Client", "clipNorm": 99, "noiseMultiplier": 1, "maxEpsilon": 4})
TRAINER = """
import numpy as np
from fedjob_client.trainer import Update

DRAWN = []

class Trainer:
    def init(self, seed):
        return dict(w=np.zeros(1))

    def train(self, params, config):
        DRAWN.append(np.random.random())
        return Update(delta=dict(w=np.full(1, {})), num_examples=1)
"""
LOGS, ADDS_UP = "DRAWN[-1]", "sum(DRAWN)"


@pytest.fixture
def config_with(tmp_path, monkeypatch):
    def write(change):
        (tmp_path / f"{tmp_path.name}.py").write_text(TRAINER.format(change))
        monkeypatch.syspath_prepend(tmp_path)
        return a_config(trainer=f"{tmp_path.name}:Trainer", privacy=PRIVACY)

    with mock.patch.dict(os.environ):
        yield write


def updates(config, folder, *, must_read=(), **training):
    job = TrainerLoader(config, Settings(state_dir=folder)).load(config)
    task = TrainTask.model_construct(config=TrainingConfig(**training), must_read=must_read)
    base = LoadedModel(digest="", round=0, params={"w": np.zeros(1)})

    def train(number):
        return job.call(0, lambda _: train_for(job, base, number, task, TrainingProgress()), step=(number, 0))

    return [train(number) for number in (1, 2, 3)]


@pytest.mark.parametrize(("must_read", "told"), [(("epochs", "optimizer"), ("epochs",)), ((), None)])
def test_only_ignored_settings_that_fail_the_job_are_told(config_with, tmp_path, must_read, told):
    first, *_ = updates(config_with(LOGS), tmp_path, must_read=must_read, epochs=2, learning_rate=0.7)
    assert first.report.unread == told


def test_state_in_a_global_fails_without_its_name(config_with, tmp_path):
    with pytest.raises(NotStorableError, match="DRAWN") as raised:
        updates(config_with(ADDS_UP), tmp_path)
    assert "DRAWN" not in public_message(raised.value)


def test_a_log_of_secret_random_numbers_passes_and_each_round_has_new_ones(config_with, tmp_path):
    config = config_with(LOGS)
    assert len({update.digest for update in updates(config, tmp_path)}) == 3
    drawn = __import__(tmp_path.name).DRAWN
    assert (len(drawn), drawn[1]) == (4, drawn[2]), "round 2 is repeated"


def test_the_trial_passes_such_a_log_too(config_with):
    assert run_steps(config_with(LOGS), TrainingConfig(), TrialOptions(clients_evaluate=True)).results["examples"] == 1


def test_the_loop_for_records_reads_all_settings(tmp_path):
    settings = {"epochs": 2, "batchSize": 7, "learningRate": 0.02, "proximalMu": 1, "optimizer": {"name": "Adam"}}
    assert train_once(started(private_config(), tmp_path), **settings).report.unread is None
