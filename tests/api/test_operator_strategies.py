"""Strategies on a real API server: the status explains why one cannot be used."""

import pytest

from fedjob_protocol._steps.loading import offered
from fedjob_protocol.declaration import ENTRY_POINTS
from tests.support.cluster.jobs import a_steered_job

BROKEN = """
from fedjob_protocol.strategies.strategy import RobustStrategy

class Broken(RobustStrategy):
    def __init__(self, parameters):
        pass

    def combine(self, values):
        raise LookupError("no such thing")
"""


@pytest.fixture
def site(tmp_path):
    """A folder in which a package with a strategy is installed, as in an image."""
    information = tmp_path / "site/broken-1.0.0.dist-info"
    information.mkdir(parents=True)
    (information / "METADATA").write_text("Metadata-Version: 2.1\nName: broken\nVersion: 1.0.0\n")
    (tmp_path / "site/broken.py").write_text(BROKEN)
    (information / "entry_points.txt").write_text(f"[{ENTRY_POINTS}]\nBroken = broken:Broken\n")
    return tmp_path / "site"


def image(*variables):
    """Build a template that gives the aggregator a custom image."""
    container = {"name": "aggregator", "image": "my/aggregator:1", "env": list(variables)}
    return {"template": {"spec": {"containers": [container]}}}


def test_a_strategy_that_the_image_lacks_fails_the_job_with_the_aggregators_message(cluster, home, folder):
    assert "Nesterov" not in offered()
    cluster.submit(home, a_steered_job("j", folder, strategy={"name": "Nesterov"}, aggregator=image()))
    cluster.until_phase(home, "j", "Failed")
    status = cluster.status(home, "j")
    assert status["reason"] == "InvalidSpec"
    assert "strategy 'Nesterov' is not known here" in status["message"]


def test_a_strategy_that_raises_fails_the_job_with_its_message(cluster, home, folder, site):
    aggregator = image({"name": "PYTHONPATH", "value": str(site)})
    policy = {"maxAttempts": 1}
    job = a_steered_job("j", folder, strategy={"name": "Broken"}, aggregator=aggregator, roundPolicy=policy)
    cluster.submit(home, job)
    cluster.until_phase(home, "j", "Failed")
    status = cluster.status(home, "j")
    assert status["reason"] == "StrategyFailed"
    assert "strategy Broken raised LookupError: no such thing" in status["message"]
    assert status["rounds"]["committed"] == 0
