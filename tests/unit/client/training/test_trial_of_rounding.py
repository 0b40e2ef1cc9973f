"""``fedjob check`` refuses an ``updateType`` that round 1 would refuse."""

import os
from unittest import mock

import pytest

from fedjob_client._checks.trial import TrialOptions
from fedjob_client._checks.trial_steps import run_steps
from fedjob_client.errors import SettingsError
from fedjob_protocol.training import TrainingConfig
from tests.unit.client.builders import a_config

TRAINER = """
import numpy as np
from fedjob_client.trainer import Update

class Trainer:
    def init(self, seed):
        return dict(w=np.zeros(({0}, {0}), np.float32))

    def train(self, params, config):
        return Update(params=dict(w=params["w"] + 1), num_examples=1)
"""


@pytest.mark.parametrize("update_type", ["Float16", "Int4"])
def test_only_a_model_with_nothing_to_round_is_refused(update_type, tmp_path, monkeypatch):
    for width in (2, 64):
        (tmp_path / f"square_{width}.py").write_text(TRAINER.format(width))
    monkeypatch.syspath_prepend(tmp_path)
    training = TrainingConfig(update_type=update_type)

    def tried(width):
        with mock.patch.dict(os.environ):
            return run_steps(a_config(trainer=f"square_{width}:Trainer"), training, TrialOptions()).results

    assert tried(64)["examples"] == 1
    with pytest.raises(SettingsError, match="updateType: has no effect"):
        tried(2)
