"""The page of a live run in a real browser, and the commands that inspect a run."""

import json
import os
import re
import shutil
import subprocess

import pytest

from tests.integration.cli.test_run import SMALL, with_trainer
from tests.integration.steering import holding, invoke
from tests.support.runs import FEDJOB, fedjob, live_run, write_manifest
from tests.support.waiting import wait_until

CHROMIUM = shutil.which("chromium") or shutil.which("google-chrome")
MANY = {**SMALL, "spec": {**SMALL["spec"], "rounds": 100_000}}
HOSTILE = """
from misbehaving import Misbehaving

class Hostile(Misbehaving):
    def train(self, params, config):
        raise ValueError("<img src=x onerror=document.title='owned'>")
"""


def seen(url: str, profile: str) -> str:
    """Return the page as a browser shows it after two seconds of its time."""
    command = [CHROMIUM, "--headless", "--disable-gpu", "--no-first-run", "--disable-background-networking"]
    command += ["--disable-component-update", "--disable-sync", f"--user-data-dir={profile}"]
    if os.geteuid() == 0:
        command.append("--no-sandbox")  # Chromium does not start as root otherwise
    command += ["--virtual-time-budget=2000", "--dump-dom", url]
    return subprocess.run(command, capture_output=True, text=True, timeout=60, check=True).stdout


def address(output: str) -> str:
    (found,) = re.findall(r"^page: (\S+)$", output, re.MULTILINE)
    return found


@pytest.mark.slow
@pytest.mark.skipif(CHROMIUM is None, reason="no Chromium")
def test_the_page_follows_a_job_whose_aggregator_is_killed(tmp_path):
    with live_run(write_manifest(tmp_path, MANY), tmp_path / "run") as run:
        run.wait_until(lambda: run.folder.committed() > 2, "round 3")
        page = seen(address(run.output), str(tmp_path / "profile"))
        (first,) = map(int, re.findall(r"Running, round (\d+) of 100000", page))
        assert '<svg viewBox="0 0 480 220" role="img" aria-label="accuracy by round' in page
        assert "clients-1" in page
        run.programs()["aggregator"].kill()
        run.wait_until(lambda: run.folder.committed() > first + 5, "rounds after the restart")
        again = seen(address(run.output), str(tmp_path / "profile"))
        (second,) = map(int, re.findall(r"Running, round (\d+) of 100000", again))
        assert second > first + 5


@pytest.mark.skipif(CHROMIUM is None, reason="no Chromium")
def test_markup_in_an_error_of_a_client_is_only_text(tmp_path):
    file = with_trainer(tmp_path)
    (tmp_path / "hostile.py").write_text(HOSTILE)
    file.write_text(file.read_text().replace("misbehaving:Misbehaving", "hostile:Hostile"))
    assert fedjob("run", file, "--dir", tmp_path / "run", cwd=tmp_path).returncode == 1
    command = [FEDJOB, "open", "./run", "--no-browser"]
    with subprocess.Popen(command, cwd=tmp_path, stdout=subprocess.PIPE, text=True) as server:
        try:
            page = seen(server.stdout.readline().split()[0], str(tmp_path / "profile"))
        finally:
            server.terminate()
    assert server.returncode == 0
    assert "&lt;img src=x onerror=" in page
    assert "<img" not in page
    assert "<title>own: Failed</title>" in page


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
