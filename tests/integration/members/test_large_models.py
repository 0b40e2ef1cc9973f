"""A member whose model exceeds the limit of its site, or takes longer to arrive than any fixed wait."""

from contextlib import contextmanager

import pytest
import requests

from tests.support.outside import hand_started
from tests.support.runs import live_run, manifest, write_manifest
from tests.support.tcp_ports import free_port

TRAINER = """
import asyncio

import numpy as np

from fedjob_agent._member import service
from fedjob_client._program import steps
from fedjob_client._tasks import runner
from fedjob_client._tasks.transfer.download import Download
from fedjob_client.trainer import Update
from fedjob_protocol._policy import workload

service.HOLD_SECONDS = service.SILENCE_SECONDS = steps.SILENCE_SECONDS = runner.SILENCE_SECONDS = 0.01
read = Download._read


async def read_slowly(*arguments, **options):
    await asyncio.sleep(1.2)
    return await read(*arguments, **options)


Download._read = read_slowly
workload.MAX_GENERATED_BYTES = 100


class Trainer:
    num_examples = num_test_examples = 10

    def init(self, seed):
        return {"w": np.zeros(1000, np.float32)}

    def train(self, params, config):
        return Update(params={"w": params["w"] + 1}, num_examples=10)

    def evaluate(self, params, config):
        return {"accuracy": 0.5}

    def predict(self, params, x):
        return np.full(len(x), params["w"][0])
"""


@contextmanager
def running(folder, *options, modes=()):
    (folder / "own.py").write_text(TRAINER)
    address = f"127.0.0.1:{free_port()}"
    groups = [{"name": "sites", "trainer": "own:Trainer", "external": {"minClients": 1}}]
    job = manifest("slow", rounds=1, model={"name": "own"}, evaluation={"modes": list(modes)}, clientGroups=groups)
    with (
        live_run(write_manifest(folder, job), folder / "run", "--listen", address) as run,
        hand_started(folder, f"http://{address}", 1, *options, PYTHONPATH=str(folder)) as (site,),
    ):
        yield run, site


@pytest.mark.slow
def test_a_site_refuses_to_send_an_initial_model_above_its_limit(tmp_path):
    policy = tmp_path / "policy.yaml"
    policy.write_text("{data: {own: {}}, trainers: ['own:Trainer'], limits: {maxModelBytes: 1000}}")
    with running(tmp_path, "--site", str(policy)) as (run, _):
        assert run.finish() == 1, run.output
    assert "bytes, the limit is 1000; raise it in the policy" in run.folder.status().message
    assert run.folder.status().model is None


@pytest.mark.slow
@pytest.mark.parametrize("modes", [[], ["Clients"]], ids=["final model", "evaluation"])
def test_a_slow_download_is_waited_for(tmp_path, modes):
    with running(tmp_path, "--trainer", "own:Trainer", modes=modes) as (run, site):
        assert run.finish() == 0, run.output
        answer = requests.post(f"{site.url}/predict", json={"inputs": [[1]]}, timeout=30).json()
    assert (answer["round"], answer["outputs"]) == (1, [1.0])
    assert run.folder.rounds()[-1].metrics == ({"accuracy": 0.5} if modes else None)
