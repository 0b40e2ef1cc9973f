"""A client that claims a huge number of examples, in a real `fedjob run`."""

import json

import pytest
from safetensors.numpy import load_file

from tests.support.runs import Folder, fedjob, manifest, write_manifest

TRAINER = """
import numpy as np

from fedjob_client.trainer import Update

LIAR = 9

class Claiming:
    def __init__(self, context):
        self.is_liar = context.index == LIAR
        self.num_examples = 10**8 if self.is_liar else 100
        self.num_test_examples = 2**53 if self.is_liar else 20

    def init(self, seed):
        return {"w": np.zeros(1, dtype=np.float32)}

    def train(self, params, config):
        return Update(delta={"w": np.float32([-0.4 if self.is_liar else 0.1])}, num_examples=self.num_examples)

    def evaluate(self, params, config):
        return {"accuracy": 0.999 if self.is_liar else 0.6}
"""


@pytest.mark.slow
def test_a_false_number_of_examples_gains_no_more_than_the_limit(tmp_path):
    (tmp_path / "claiming.py").write_text(TRAINER, encoding="utf-8")
    job = manifest(
        "claims",
        rounds=1,
        model={"name": "own"},
        clientGroups=[{"name": "clients", "replicas": 10, "trainer": "claiming:Claiming"}],
        strategy={"maxWeightRatio": 2},
        evaluation={"modes": ["Clients"]},
    )
    done = fedjob("run", write_manifest(tmp_path, job), "--dir", tmp_path / "run", "-o", "json", cwd=tmp_path)
    assert done.returncode == 0, done.stdout + done.stderr
    model = load_file(next((tmp_path / "run/aggregator/checkpoints").glob("round-000001.safetensors")))
    assert model["w"] == pytest.approx((9 * 100 * 0.1 - 200 * 0.4) / 1100)
    record = Folder(tmp_path / "run").rounds()[1]
    (judgement,) = record.judgements
    assert (judgement.client, judgement.verdict) == (9, "Limited")
    assert judgement.evidence == {"examples": 1e8, "limit": 200}
    assert record.metrics["accuracy"] == pytest.approx((9 * 20 * 0.6 + 40 * 0.999) / 220)
    assert {item.client: item.weight for item in record.client_evaluations if item.weight is not None} == {9: 40}
    status = json.loads(done.stdout.splitlines()[-1])["status"]
    assert status["recentRounds"][-1]["judgements"][0]["verdict"] == "Limited"
