"""The doubts that a client finds about any trainer, and those that it may tell."""

import os
import pickle
from types import SimpleNamespace
from unittest import mock

import numpy as np
import pytest

from fedjob_client._host.clients import HostedClients
from fedjob_client._tasks.evaluations import held_out_examples
from fedjob_client._tasks.training import train_for
from fedjob_client._training.description import described
from fedjob_client._training.model_files import LoadedModel
from fedjob_client._training.training import TrainingProgress
from fedjob_client.errors import TrainerError
from fedjob_client.settings import Settings
from fedjob_client.trainer import Update
from fedjob_protocol._messages.client_api import TrainTask
from fedjob_protocol._messages.report_privacy import disclosed
from fedjob_protocol._privacy.settings import Privacy
from fedjob_protocol.aggregator_api import TrainingReport
from fedjob_protocol.training import TrainingConfig
from tests.support.hosted import a_host_config
from tests.unit.client.builders import a_classification

DATA, TRAINING = ("partition", "max_train_samples"), ("proximal_mu", "epochs")
READINGS = {
    "the path": (lambda context, _: context.data.path, DATA + TRAINING),
    "only the number of parts": (lambda context, _: context.data.partition.count, DATA + TRAINING),
    "the scheme": (lambda context, _: context.data.partition.alpha, DATA[1:] + TRAINING),
    "the data and mu": (lambda context, config: (context.load_data(), config.proximal_mu), ("epochs",)),
    "copies": (lambda context, config: (pickle.loads(pickle.dumps(context.data)).path, config.model_dump()), None),
}


class Reader:
    def __init__(self, context):
        self.context = context

    def init(self, seed):
        return {"w": np.zeros(1000)}

    def train(self, params, config):
        READINGS[config.parameters["reads"]][0](self.context, config)
        params["w"][-1] = self.context.index
        return Update(params=params, num_examples=5)


@pytest.mark.costly
@pytest.mark.parametrize("reads", READINGS)
def test_a_report_names_unread_settings_and_an_update_of_zeros(reads, tmp_path):
    def report(job):
        task = TrainTask.model_construct(config=TrainingConfig(epochs=2, proximal_mu=1, parameters={"reads": reads}))
        base = LoadedModel(digest="", round=0, params=job.trainer.init(0))
        return train_for(job, base, 1, task, TrainingProgress()).report

    with mock.patch.dict(os.environ):
        host = HostedClients(a_host_config(Reader), Settings(state_dir=tmp_path))
        reports = [host.call(index, report, step=(1, 0)) for index in (0, 1)]
    assert [item.unread for item in reports] == [READINGS[reads][1]] * 2
    assert [item.notices for item in reports] == [("ZeroUpdate", "Idle"), None]


def test_masks_hide_all_about_an_update_and_noise_all_that_may_depend_on_data():
    notices = ("ZeroUpdate", "Rounded", "NonFiniteLoss", "SecretNoise", "NotListed")
    report = TrainingReport(train_seconds=2, metrics={"loss": 1}, epochs=({"loss": 1},), notices=notices, unread=DATA)
    noise = {"unit": "Client", "clipNorm": 1, "noiseMultiplier": 1, "delta": 1e-5, "maxEpsilon": 4}
    assert disclosed(report, None) == report
    masked = disclosed(report, Privacy(secure_aggregation={}))
    assert masked == TrainingReport(train_seconds=2, notices=("SecretNoise",), unread=DATA)
    assert disclosed(report, Privacy(secure_aggregation={}, differential=noise)) == TrainingReport(
        train_seconds=2, unread=DATA
    )


def test_held_out_examples_count_once_the_trainer_has_read_them():
    trainer = SimpleNamespace(data=a_classification())
    assert held_out_examples(trainer) is None
    assert len(trainer.data.test) == held_out_examples(trainer) == 20


def test_statistics_by_position_are_declared_or_watched():
    params = {"0": np.ones((3, 3)), "1": np.zeros(3), "2": np.ones(3), "3": np.array([1.0, -1, 1])}
    assert described(SimpleNamespace(), params).possible_variances == ("2",)
    declared = described(SimpleNamespace(statistic_tensors=["[12]"]), params)
    assert (declared.statistics, declared.possible_variances) == (("1", "2"), None)
    for wrong, message in [(["9"], "matches none"), ("12", "write a list"), ([1], "as strings")]:
        with pytest.raises(TrainerError, match=message):
            described(SimpleNamespace(statistic_tensors=wrong), params)
