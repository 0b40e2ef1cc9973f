import os
from unittest import mock

import pytest

from fedjob_client._lifecycle import loader
from fedjob_workloads._finetuning.trainers import libraries
from tests.unit.client.policy.example_member import Loads


@pytest.fixture
def without_torch(monkeypatch):
    """Replace the trainers of pretrained models by one that only asks for its data."""
    monkeypatch.setattr(libraries, "TRAINING", ())
    monkeypatch.setattr(loader, "built_in_factory", lambda _: Loads)
    with mock.patch.dict(os.environ):  # loading a job sets the client's identity there
        yield
