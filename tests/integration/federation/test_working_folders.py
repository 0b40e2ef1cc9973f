"""A site's own trainer never finds the files of an earlier job, or of the site's trial."""

import pytest

from fedjob_protocol._numerics.tensors import decode
from tests.integration.federation.jobs import training
from tests.support.federations import confirm
from tests.support.own_code import write_files

pytestmark = pytest.mark.slow
TRAINER = """
from pathlib import Path
import numpy as np
from fedjob_client.trainer import Update

class Caching:
    def __init__(self, context):
        if not Path("cache.txt").exists():
            Path("cache.txt").write_text(str(context.seed))

    def init(self, seed):
        return {"w": np.zeros(1)}

    def train(self, params, config):
        return Update(delta={"w": np.full(1, float(Path("cache.txt").read_text()))}, num_examples=50)
"""


def test_each_job_of_an_agent_has_its_own_files(heart, tmp_path, monkeypatch):
    write_files(tmp_path / "installed", {"caching.py": TRAINER})
    monkeypatch.setenv("PYTHONPATH", str(tmp_path / "installed"))
    heart.join(["north"], approval="Ask")
    north = heart.agents["north"]
    north.command("set", "trainers=[caching:Caching]")
    confirm(heart.agents, "--without-secure-aggregation")
    north.wait_until(lambda: "caching:Caching" in heart.hub.catalogue().sites["north"].trainers, "the new offer")
    cache = north.folder / "cache.txt"
    spec = {"model": {"name": "own"}, "data": {"name": "patients"}, "evaluation": {"modes": []}}

    for name, seed in (("first", 3), ("second", 5)):
        run = heart.run(training(name, rounds=1, secure=False, trainer="caching:Caching", seed=seed, **spec))
        run.wait_until(lambda name=name: heart.verdicts(name) == {"north": "AwaitingApproval"}, "the site's answer")
        assert "A trial on this site's rows" in north.command("show", name).stdout
        north.command("approve", name)
        heart.complete(run)

        model, _ = decode((north.results(name) / "model.safetensors").read_bytes())
        assert model["w"].tolist() == [seed]
        assert not cache.exists()
