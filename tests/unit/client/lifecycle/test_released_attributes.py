"""States of trainers that extend or hold the built-in one, stored when its private attributes had other names.

Each release wrote its folder in ``tests/data/client_states`` with ``train(kind, folder, 1)``.
"""

import os
import shutil
from functools import partial
from unittest import mock

import pytest

from fedjob_client._host.clients import HostedClients
from fedjob_client.builtin import BuiltinTrainer, make_model
from fedjob_client.settings import Settings
from tests.support.hosted import a_host_config, alone, initial_model, trained
from tests.support.repository import ROOT


def slowed(config, calls):
    return config.model_copy(update={"learning_rate": config.learning_rate / calls})


class Holding:
    def __init__(self, context):
        self.inner = BuiltinTrainer.from_context(context)
        self.inner.calls = 0

    def init(self, seed):
        return self.inner.init(seed)

    def train(self, params, config):
        self.inner.calls += 1
        return self.inner.train(params, slowed(config, self.inner.calls))


class Extending(BuiltinTrainer):
    def __init__(self, context):
        super().__init__(make_model("linear"), context.load_data())
        self.models = []

    def train(self, params, config):
        self.models.append(self.problem(params)[0])  # stored as a reference to a private attribute
        return super().train(params, slowed(config, len(self.models)))


class Shadowing(Extending):
    def train(self, params, config):
        self._model = [*getattr(self, "_model", []), config.round]
        return super().train(params, slowed(config, len(self._model)))


def config_of(kind):
    return a_host_config(
        kind, model={"name": "linear"}, data={"name": "synthetic-linear", "partition": None, "maxTrainSamples": 12}
    )


def train(kind, folder, number):
    """Return the update of a client on a new host."""
    config = config_of(kind)
    with mock.patch.dict(os.environ):
        host = HostedClients(config, Settings(state_dir=folder))
        return host.call(0, partial(trained, initial_model(config), number), step=(number, 0))


@pytest.mark.costly
@pytest.mark.parametrize("release", ["0.2.0", "0.3.0"])
@pytest.mark.parametrize("kind", [Holding, Extending])
def test_a_released_state_continues_like_a_current_one(kind, release, tmp_path):
    shutil.copytree(ROOT / "tests/data/client_states" / release / kind.__name__, tmp_path / "released")
    train(kind, tmp_path / "current", 1)
    for number in (2, 3):
        expected = train(kind, tmp_path / "current", number)
        assert train(kind, tmp_path / "released", number) == expected
        assert train(kind, tmp_path / f"empty-{number}", number) != expected


def test_a_users_attribute_with_a_released_name_stays_the_users(tmp_path):
    config = config_of(Shadowing)
    expected = alone(config, initial_model(config))
    assert [train(Shadowing, tmp_path, number) for number in (1, 2)] == [expected[0, 1], expected[0, 2]]
