import os
from unittest import mock

import pytest

from tests.unit.agent.approval.hospital import Hospital


@pytest.fixture
def site(tmp_path):
    with mock.patch.dict(os.environ):  # loading a job sets the client's identity there
        yield Hospital(tmp_path / "north")
