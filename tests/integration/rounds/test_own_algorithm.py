"""The user's algorithm in jobs on this machine."""

import subprocess
import sys

import pytest

import fedjob
from tests.support import runs
from tests.support.outside import hand_started
from tests.support.own_algorithm import FAILURE, NAME, SOURCE, TRAITS_LINE, an_algorithm_project
from tests.support.own_code import write_files
from tests.support.tcp_ports import free_port
from tests.support.waiting import wait_until

SCRIPT = """
import fedjob
job = fedjob.Job.from_yaml("job.yaml").replace(strategy={"name": Tally, "parameters": {"per_example": 2}})
print(job.run().model()["w"].max())
"""


@pytest.mark.slow
def test_neither_the_operators_process_nor_a_prediction_imports_it(tmp_path, monkeypatch):
    job = fedjob.Job.from_yaml(an_algorithm_project(tmp_path))
    monkeypatch.syspath_prepend(tmp_path)
    run = job.run(tmp_path / "run")
    assert "tally" not in sys.modules
    (tmp_path / "tally.py").unlink()
    assert run.predict([[1, 0, 0]])[0]["prediction"] == 0.5


@pytest.mark.slow
def test_validate_tells_the_traits_and_refuses_wrong_parameters(tmp_path):
    file = an_algorithm_project(tmp_path)
    done = runs.fedjob("validate", file, cwd=tmp_path)
    assert (done.returncode, TRAITS_LINE in done.stdout) == (0, True)
    with pytest.raises(fedjob.ManifestError, match=r"per_example: .* but it is true"):
        fedjob.Job.from_yaml(file, "spec.strategy.parameters.perExample=true").validate()
    with pytest.raises(fedjob.ManifestError, match="needs all clients"):
        fedjob.Job.from_yaml(file).replace(clients_per_round=1).validate()


@pytest.mark.slow
def test_a_class_of_a_script_runs(tmp_path):
    an_algorithm_project(tmp_path)
    (tmp_path / "tally.py").write_text(SOURCE + SCRIPT)
    done = subprocess.run(
        [sys.executable, "tally.py"],
        cwd=tmp_path,
        capture_output=True,
        text=True,
        timeout=runs.RUN_SECONDS,
        check=False,
    )
    assert done.stdout == "2.0\n", done.stderr


@pytest.mark.slow
@pytest.mark.parametrize("method", ["ask", "contribute", "update", "report"])
def test_an_exception_ends_the_job_with_its_line(tmp_path, method):
    file = an_algorithm_project(tmp_path, clients=1, roundPolicy={"onQuorumLoss": "Wait"})
    done = runs.fedjob("run", file, "--set", f"spec.strategy.parameters.failsIn={method}", cwd=tmp_path)
    assert done.returncode == 1
    assert FAILURE in done.stdout


@pytest.mark.slow
def test_a_resumed_run_notices_changed_code(tmp_path):
    job = fedjob.Job.from_yaml(an_algorithm_project(tmp_path, rounds=10_000))
    run, folder = job.run(tmp_path / "run", wait=False), runs.Folder(tmp_path / "run")
    wait_until(lambda: folder.committed() > 0, "a round")
    run.stop()
    write_files(tmp_path, {"tally_units.py": "UNIT = 10"})
    with pytest.warns(fedjob.FedjobWarning, match="its rounds ran different versions"):
        run = job.replace(rounds=folder.committed() + 3).run(folder.path, resume=True)
    assert run.model()["w"].max() == 2.5


@pytest.mark.slow
def test_a_server_runs_it_with_a_member_that_allows_it(tmp_path):
    groups, port = [{"name": "sites", "external": {"minClients": 1}}], free_port()
    file = an_algorithm_project(tmp_path, clientGroups=groups, joinWaitSeconds=0)
    command = [runs.FEDJOB, "server", file, "--port", str(port), "--dir", tmp_path / "server", "--start-when-ready"]
    session = runs.Folder(tmp_path / "server" / "session-1")
    with (
        subprocess.Popen(command, stdout=subprocess.PIPE, text=True, env=runs.environment()) as server,
        hand_started(tmp_path, f"http://127.0.0.1:{port}", 1, "--algorithm", NAME, PYTHONPATH=str(tmp_path)) as members,
    ):
        try:
            wait_until(lambda: session.committed() == 2, members[0].log, runs.RUN_SECONDS)
        finally:
            server.terminate()
        assert f"--algorithm {NAME}" in server.communicate()[0]
    assert fedjob.open(session.path).model()["w"].max() == 0.125


@pytest.mark.slow
def test_a_trial_takes_a_whole_round(tmp_path):
    job = fedjob.Job.from_yaml(an_algorithm_project(tmp_path))
    assert job.try_client()["algorithm"] == {"name": NAME, "results": []}
    with pytest.raises(fedjob.FedjobError) as caught:
        job.replace("spec.strategy.parameters.failsIn=update").try_client()
    assert FAILURE in str(caught.value)
