"""The programs of the first release refuse a private job, instead of running it without protection."""

import subprocess

import pytest

from tests.integration.client_support import COMMAND, environment
from tests.released.releases import Release
from tests.support.aggregators import aggregator, model
from tests.unit.client.builders import a_config

pytestmark = pytest.mark.slow
WITHOUT_PRIVACY = Release("0.1.0")
SECURE = {"secureAggregation": {}}


def test_a_client_does_not_start(tmp_path):
    variables = environment(tmp_path, a_config(privacy=SECURE), PYTHONPATH=WITHOUT_PRIVACY.python_path())
    del variables["FEDJOB_LIFELINE"]
    done = subprocess.run(COMMAND, env=variables, capture_output=True, text=True, timeout=120, check=False)
    assert (done.returncode != 0, done.stdout) == (True, "")
    assert "privacy" in done.stderr


def test_an_aggregator_opens_no_round(tmp_path):
    with aggregator(tmp_path, PYTHONPATH=WITHOUT_PRIVACY.python_path()) as program:
        program.initialise(model())
        status, answer = program.try_open(1, 3, privacy=SECURE)
        assert (status, "privacy" in answer["detail"]) == (422, True)
        assert program.open(1)["state"] == "Open"
