"""One of three clients of a real `fedjob run` is malicious: it tries to act as the others, and as the operator."""

import json
from pathlib import Path

import numpy as np
import psutil
import pytest
import requests

from fedjob_protocol._numerics.tensors import decode, encode, xxh3_of
from fedjob_protocol.aggregator_api import checkpoint_name
from tests.support.runs import LiveRun, live_run, manifest, write_manifest

TRAINER = """
import json
import os
import pathlib

import numpy as np

from fedjob_client.trainer import Update
from fedjob_protocol._user_code.workspace import with_users_paths

HERE = pathlib.Path(with_users_paths(__file__)).parent

class Own:
    num_examples = 10

    def __init__(self, context):
        self.index = context.index
        (HERE / f"environment-{self.index}.json").write_text(json.dumps(dict(os.environ)))

    def init(self, seed):
        return {"w": np.zeros(4, dtype=np.float32)}

    def train(self, params, config):
        while self.index != 1 and (HERE / "hold").exists():
            config.check_cancelled()
        params["w"] += np.float32(1000 if self.index == 1 else 1 + self.index / 8)
        return Update(params=params, num_examples=10)

    def predict(self, params, inputs):
        return inputs[:, 0]
"""
POISON = encode({"w": np.full(4, 1000, np.float32)})


def url_of(program: psutil.Process) -> str:
    (port,) = {item.laddr.port for item in program.net_connections("tcp") if item.status == psutil.CONN_LISTEN}
    return f"http://127.0.0.1:{port}"


def status_of(url: str, method: str, body: bytes | str | None, headers: dict[str, str]) -> int:
    return requests.request(method, url, data=body, headers=headers, timeout=10).status_code


def upload_headers(run: LiveRun) -> dict[str, str]:
    """Return the upload headers for the open round, which clients know from their tasks."""
    current = run.folder.status().current_round
    return {
        "Fedjob-Job-Uid": run.folder.document()["metadata"]["uid"],
        "Fedjob-Term": str(run.folder.status().term),
        "Fedjob-Attempt": str(current.attempt),
        "Fedjob-Boot-Id": current.boot_id,
        "Fedjob-Examples": "10",
        "Fedjob-Digest": xxh3_of(POISON),
    }


@pytest.mark.slow
def test_a_malicious_client_changes_only_its_own_update_and_the_median_limits_its_effect(tmp_path: Path):
    (tmp_path / "own_trainer.py").write_text(TRAINER, encoding="utf-8")
    (tmp_path / "hold").touch()
    spec = {
        "rounds": 2,
        "model": {"name": "own"},
        "strategy": {"name": "Median"},
        "clientGroups": [{"name": "clients", "replicas": 3, "trainer": "own_trainer:Own"}],
        "evaluation": {"modes": []},
    }
    with live_run(write_manifest(tmp_path, manifest("median", **spec)), tmp_path / "run") as run:
        run.wait_until(lambda: run.folder.committed() == 0 and run.folder.status().current_round, "round 1")
        programs = run.programs()
        aggregator, victim = url_of(programs["aggregator"]), url_of(programs["client-0"])
        headers = upload_headers(run)
        uid = headers["Fedjob-Job-Uid"]
        report = json.dumps({"jobUid": uid, "term": 1, "attempt": 1, "bootId": "x", "reason": "Crashed", "message": ""})
        known_to_victim, own = (json.loads((tmp_path / f"environment-{index}.json").read_text()) for index in (0, 1))

        for token in (own["FEDJOB_AGGREGATOR_TOKEN"], own["FEDJOB_TOKEN"]):
            shown = {"Fedjob-Token": token}
            for method, path, body in [
                ("PUT", "/v1/rounds/1/updates/0", POISON),
                ("PUT", "/v1/rounds/1/updates/2", POISON),
                ("PUT", "/v1/rounds/1/failures/0", report),
                ("PUT", "/v1/rounds/2", "{}"),
                ("DELETE", "/v1/clients/0", None),
                ("GET", "/v1/clients", None),
                ("PUT", "/v1/leadership", "{}"),
            ]:
                assert status_of(aggregator + path, method, body, headers | shown) in {401, 403}, path

        made_by_aggregator = known_to_victim["FEDJOB_AGGREGATOR_TOKEN"]
        for token in (own["FEDJOB_AGGREGATOR_TOKEN"], own["FEDJOB_TOKEN"], made_by_aggregator):
            for method, path, body in [
                ("GET", "/v1/info", None),
                ("POST", "/v1/steps", "{}"),
                ("POST", "/predict", '{"samples": 10}'),
            ]:
                assert status_of(victim + path, method, body, {"Fedjob-Token": token}) == 401, path

        (tmp_path / "hold").unlink()
        assert run.finish() == 0, run.output
    assert [[item.client for item in record.contributors] for record in run.folder.rounds()[1:]] == [[0, 1, 2]] * 2
    model = decode((tmp_path / "run" / "aggregator" / checkpoint_name(2)).read_bytes())[0]["w"]
    assert ((model >= 2) & (model <= 2.5)).all(), "two rounds, each within what honest clients sent"
