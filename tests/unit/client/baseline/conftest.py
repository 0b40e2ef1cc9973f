import sys

import pytest

from fedjob_client._baseline import training


@pytest.fixture(autouse=True)
def _only_the_module_of_the_trainer_is_watched(monkeypatch):
    """Its package is ``tests``, whose globals take minutes to digest once the whole suite is imported."""
    monkeypatch.setattr(training, "own_modules", lambda config: [sys.modules[config.trainer.partition(":")[0]]])
