import os
from unittest import mock

import pytest

from tests.integration.disclosure.protection import Protection


@pytest.fixture(autouse=True)
def _own_environment():
    """A client puts its identity into the environment."""
    with mock.patch.dict(os.environ):
        yield


@pytest.fixture(params=["on", pytest.param("off", marks=pytest.mark.slow)])
def protection(request, monkeypatch):
    return Protection(request.param == "on", monkeypatch)
