"""``fedjob try`` tells state in globals from a cache."""

import os
from unittest import mock

import pytest

from fedjob_client._checks.trial import call_once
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


@pytest.mark.parametrize(("function", "warns"), [("sum", True), ("max", False)])
def test_a_changed_global_is_named_only_if_it_changes_the_update(tmp_path, monkeypatch, function, warns):
    (tmp_path / f"global_{function}.py").write_text(TRAINER.format(function))
    monkeypatch.syspath_prepend(tmp_path)
    with mock.patch.dict(os.environ):
        results = call_once(a_config(trainer=f"global_{function}:Trainer"), TrainingConfig())
    assert (f"changes global_{function}.SEEN" in results.get("warning", "")) == warns
