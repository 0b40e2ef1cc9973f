"""A disk damages the newest checkpoint of a running job."""

import re

import numpy as np
import pytest
import yaml

from fedjob_protocol._numerics.tensors import decode
from fedjob_protocol.aggregator_api import checkpoint_name
from tests.integration.cli.test_run_standbys import leader_of, records
from tests.integration.steering import held_job
from tests.support.runs import Folder, fedjob, live_run


def damage_round_two(run, folder):
    """Flip a bit after the aggregator has committed round 2, and let round 3 go on."""
    run.wait_until(lambda: run.folder.committed() == 2, "round 2")
    file = run.folder.path / (leader_of(run.folder) or "aggregator") / checkpoint_name(2)
    content = file.read_bytes()
    file.write_bytes(content[:-1] + bytes([content[-1] ^ 1]))
    (folder / "hold-3").unlink()


def weights(file):
    arrays, _ = decode(file.read_bytes())
    return arrays["w"]


def advice(output):
    (text,) = set(re.findall(r"round 1, which is intact, with spec\.model\.initFrom: (\{.*?\})", output))
    return yaml.safe_load(text)


def test_the_job_fails_and_a_new_one_starts_from_the_model_that_it_names(tmp_path):
    (tmp_path / "hold-3").touch()
    with live_run(held_job(tmp_path, {"replicas": 1}), tmp_path / "run") as run:
        damage_round_two(run, tmp_path)
        assert run.finish() == 1, run.output
    status = run.folder.status()
    assert (status.reason, status.rounds.committed) == ("CheckpointLost", 2)
    assert "round-000002.safetensors is damaged" in status.message
    origin = advice(run.output)
    resumed = fedjob("resume", "run", cwd=tmp_path)
    assert (resumed.returncode, advice(resumed.stderr)) == (1, origin)

    again = held_job(tmp_path, {"replicas": 1}, rounds=1, model={"name": "own", "initFrom": origin})
    done = fedjob("run", again, "--dir", "again", cwd=tmp_path)
    assert done.returncode == 0, done.stdout + done.stderr
    intact = weights(tmp_path / "run/aggregator" / checkpoint_name(1))
    np.testing.assert_array_equal(weights(tmp_path / "again/aggregator" / checkpoint_name(1)), intact + 0.5)


@pytest.mark.slow
def test_a_standby_has_the_copy_with_which_the_job_goes_on(tmp_path):
    (tmp_path / "hold-3").touch()
    with live_run(held_job(tmp_path, {"replicas": 1}, aggregator={"replicas": 2}), tmp_path / "run") as run:
        damage_round_two(run, tmp_path)
        assert run.finish() == 0, run.output
    assert list(run.folder.path.glob("aggregator*/damaged/manifest.json"))
    done = fedjob("run", held_job(tmp_path, {"replicas": 1}), "--dir", "calm", cwd=tmp_path)
    assert done.returncode == 0, done.stdout + done.stderr
    calm = Folder(tmp_path / "calm")
    assert [record.digest for record in records(run.folder, leader_of(run.folder))] == calm.digests()
