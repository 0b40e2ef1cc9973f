import os

import pytest

from tests.integration.agent.rig import Hub


@pytest.fixture(autouse=True)
def _commands_in_this_process(monkeypatch):
    monkeypatch.setattr("fedjob_agent._dialog.exits.log_to_stderr", lambda level: None)
    monkeypatch.setenv("no_proxy", "*")
    for name in [name for name in os.environ if name.startswith("FEDJOB_")]:
        monkeypatch.delenv(name)


@pytest.fixture
def hub(tmp_path):
    with Hub(tmp_path) as running:
        yield running
