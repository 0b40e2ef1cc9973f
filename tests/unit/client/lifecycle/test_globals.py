"""``fedjob try`` tells state in globals from a cache."""

import os
from unittest import mock

import pytest

from fedjob_client._checks.trial import TrialOptions
from fedjob_client._checks.trial_steps import run_steps
from fedjob_client._lifecycle.module_state import WatchedTraining, check_globals
from fedjob_client._lifecycle.pickling import NotStorableError
from fedjob_protocol.training import TrainingConfig
from tests.unit.client.builders import a_config

TRAINER = """
import numpy as np
from fedjob_client.trainer import Update

SEEN = []

class Trainer:
    def init(self, seed):
        return dict(w=np.zeros(1))

    def train(self, params, config):
        SEEN.append(1.0)
        return Update(delta=dict(w=np.full(1, {}(SEEN))), num_examples=1)
"""


def checked(function, folder, monkeypatch):
    (folder / f"global_{function}.py").write_text(TRAINER.format(function))
    monkeypatch.syspath_prepend(folder)
    with mock.patch.dict(os.environ):
        return run_steps(
            a_config(trainer=f"global_{function}:Trainer"), TrainingConfig(), TrialOptions(clients_evaluate=True)
        ).results


def test_a_global_that_changes_the_update_is_refused(tmp_path, monkeypatch):
    with pytest.raises(NotStorableError, match=r"changes global_sum\.SEEN.*keep these values in self"):
        checked("sum", tmp_path, monkeypatch)


def test_a_global_that_does_not_change_the_update_passes(tmp_path, monkeypatch):
    assert checked("max", tmp_path, monkeypatch)["examples"] == 1


def test_a_random_training_that_has_filled_a_cache_passes():
    repetitions = iter([WatchedTraining([], "second"), WatchedTraining([], "third")])
    check_globals(WatchedTraining(["net.CACHE"], "first"), lambda: next(repetitions))
    assert next(repetitions, None) is None
