"""The commands that inspect a run."""

import json
import re

import pytest

from tests.integration.cli.test_run import SMALL, with_trainer
from tests.integration.steering import holding, invoke
from tests.support.runs import live_run, write_manifest
from tests.support.waiting import wait_until

MANY = {**SMALL, "spec": {**SMALL["spec"], "rounds": 100_000}}


def test_a_run_is_described_watched_stopped_verified_and_deleted(tmp_path):
    with live_run(write_manifest(tmp_path, MANY), tmp_path / "run", settings=holding(tmp_path, 3)) as run:
        run.wait_until(lambda: run.folder.committed() >= 2 and len(run.folder.rounds()) >= 3, "round 2 in the log")
        description = json.loads(invoke("describe", "./run", "-o", "json", cwd=tmp_path).stdout)
        assert description["state"] == "Running"
        assert "is running; stop it first" in invoke("delete", "./run", "--yes", cwd=tmp_path).stderr
        stopped = invoke("stop", "./run", cwd=tmp_path)
        assert stopped.exit_code == 0, stopped.stderr
        assert run.finish() == 130
    assert "nothing runs this job" in invoke("stop", "./run", cwd=tmp_path).stderr
    assert "Interrupted" in invoke("describe", "./run", cwd=tmp_path).stdout
    watched = invoke("watch", "./run", cwd=tmp_path)
    assert (watched.exit_code, "nothing runs it" in watched.stderr) == (1, True)
    _, _, digest = run.folder.digests()
    verified = invoke("verify", "./run", cwd=tmp_path)
    assert (verified.exit_code, digest in verified.stdout) == (0, True), verified.stderr
    log = tmp_path / "run" / "aggregator" / "rounds.jsonl"
    lines = log.read_bytes().splitlines(keepends=True)
    log.write_bytes(b"".join([*lines[:1], *lines[2:]]))
    broken = invoke("verify", "./run", cwd=tmp_path)
    assert (broken.exit_code, "round 2 follows round 0" in broken.stderr) == (1, True)
    log.write_bytes(lines[0])
    cut = invoke("verify", "./run", cwd=tmp_path).stderr
    assert cut.count(f"round {run.folder.committed()} is committed, but not in the round log") == 1, cut
    assert invoke("delete", "./run", "--yes", cwd=tmp_path).exit_code == 0
    assert not (tmp_path / "run").exists()


@pytest.mark.slow
def test_a_client_that_hangs_is_named_with_how_long_the_others_took(tmp_path):
    file = with_trainer(tmp_path, training={"parameters": {"1": "hangs", "since": 3}}, rounds=5)
    with live_run(file, tmp_path / "run") as run:
        wait_until(lambda: "where the last rounds took" in run.output, "the notice")
        assert re.search(r"round 3 .*1 reported, waiting for client 1 since .* s so far, where the last", run.output)
        description = json.loads(invoke("describe", "./run", "-o", "json", cwd=tmp_path).stdout)
        assert "waiting for client 1" in description["cause"]
        assert "fedjob logs run --role client --index 1" in description["remedy"]
