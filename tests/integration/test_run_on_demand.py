"""`clientPods: PerRound` on one machine: clients are processes only while they are selected."""

import pytest

from tests.integration.steering import held_job
from tests.support.runs import Folder, fedjob, live_run, manifest, write_manifest

JOB = {
    "rounds": 3,
    "seed": 5,
    "model": {"name": "softmax"},
    "data": {"name": "digits", "partition": {"scheme": "IID"}, "maxTrainSamples": 300},
    "clientGroups": [{"name": "clients", "replicas": 4}],
    "roundPolicy": {"clientsPerRound": 2},
}


def run(folder, name, **fields):
    file = write_manifest(folder, manifest(name, **JOB, **fields))
    done = fedjob("run", file, "--dir", folder / name, cwd=folder)
    assert done.returncode == 0, done.stdout + done.stderr
    return Folder(folder / name)


@pytest.mark.slow
def test_on_demand_clients_train_the_same_model(tmp_path):
    on_demand = run(tmp_path, "on-demand", clientPods="PerRound")
    always = run(tmp_path, "always")
    assert on_demand.status().model.digest == always.status().model.digest
    assert [record.metrics for record in on_demand.rounds()] == [record.metrics for record in always.rounds()]


def test_unselected_clients_have_no_process(tmp_path):
    (tmp_path / "hold-1").touch()
    file = held_job(tmp_path, {"replicas": 4}, roundPolicy=JOB["roundPolicy"], clientPods="PerRound")
    with live_run(file, tmp_path / "run") as run:

        def clients():
            return {name for name in run.programs() if name.startswith("client-")}

        def selected():
            now = run.folder.status().current_round
            return set(now.selected) if now and now.number == 1 else set()

        run.wait_until(lambda: run.folder.committed() >= 0, "the initial model")
        run.wait_until(selected, "that clients are selected")
        chosen = selected()
        assert len(chosen) == 2
        run.wait_until(lambda: clients() == {f"client-{index}" for index in chosen}, "only the selected ones")
        (tmp_path / "hold-1").unlink()
        assert run.finish() == 0, run.output
    records = run.folder.rounds()
    assert {item.client for item in records[1].contributors} == chosen
