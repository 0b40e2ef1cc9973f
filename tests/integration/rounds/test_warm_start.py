"""A run begins with a checkpoint of another run, or with a file; one of another architecture is refused."""

import json

import pytest

from fedjob import open as open_run
from fedjob_protocol._numerics.tensors import decode
from fedjob_protocol.aggregator_api import checkpoint_name
from tests.support.outside import hand_started
from tests.support.repository import ROOT
from tests.support.runs import Folder, fedjob, live_run, manifest, write_manifest
from tests.support.tcp_ports import free_port

EXAMPLE = ROOT / "examples/40-warm-start"
CLIENTS = [{"name": "clients", "replicas": 2}]
DIGITS = {"name": "digits", "partition": {"scheme": "IID"}, "maxTrainSamples": 300}


def run(folder, file, *overrides):
    arguments = [part for override in overrides for part in ("--set", override)]
    return fedjob("run", file, "-o", "json", *arguments, cwd=folder)


def final(done):
    return json.loads(done.stdout.splitlines()[-1])


def params_of(path):
    return decode(path.read_bytes())[0]


@pytest.fixture(scope="module")
def first(tmp_path_factory):
    """A folder with a finished run of the example's first job, in three rounds."""
    folder = tmp_path_factory.mktemp("first")
    done = run(folder, EXAMPLE / "first.yaml", "spec.rounds=3", "spec.clientGroups[0].replicas=2")
    assert done.returncode == 0, done.stderr
    return folder


def second(folder, **origin):
    spec = {"rounds": 1, "clientGroups": CLIENTS, "data": DIGITS}
    model = {"name": "mlp", "parameters": {"hiddenSizes": [32]}, "initFrom": origin}
    (folder / "second").mkdir(exist_ok=True)
    return write_manifest(folder / "second", manifest("second", model=model, **spec))


@pytest.mark.slow
def test_the_example_starts_from_the_best_model_of_the_first_job(first):
    done = run(first, EXAMPLE / "second.yaml", "spec.rounds=1", "spec.clientGroups[0].replicas=2")
    assert done.returncode == 0, done.stderr
    begun, before = final(done)["status"], Folder(first / "runs/first").status()
    assert begun["origin"]["digest"] == before.best.digest
    assert begun["origin"]["uid"] == Folder(first / "runs/first").document()["metadata"]["uid"]
    accuracy = next(metric["value"] for metric in begun["metrics"] if metric["name"] == "accuracy")
    assert accuracy > before.best.value - 0.1, "training does not restart from scratch"
    initial = params_of(first / "runs/second/aggregator" / checkpoint_name(0))
    best = params_of(first / "runs/first/aggregator" / checkpoint_name(before.best.round))
    assert initial.keys() == best.keys()
    assert all((initial[name] == best[name]).all() for name in best)


def test_the_output_and_the_report_name_the_run_and_the_round(first):
    file = second(first, federatedJob={"name": "first", "checkpoint": "Final"})
    done = fedjob("run", file, "--dir", "runs/named", cwd=first)
    assert "the initial model is that of round 3 of the run first" in done.stdout + done.stderr
    assert "from the model of round 3 of the run first." in open_run(first / "runs/named").report().methods


def newest_of(folder):
    return folder / "runs/first/aggregator" / checkpoint_name(3)


ORIGINS = {
    "name": lambda _: {"federatedJob": {"name": "first"}},
    "file": lambda folder: {"file": str(newest_of(folder))},
}


@pytest.mark.slow
@pytest.mark.parametrize("by", ORIGINS)
def test_a_job_with_only_external_clients_can_warm_start(first, by):
    file = second(first, **ORIGINS[by](first))
    outside = 'spec.clientGroups=[{"name": "outside", "external": {"minClients": 1}}]'
    server = f"127.0.0.1:{free_port()}"
    folder = first / "runs" / f"outside-{by}"
    with (
        live_run(file, folder, "--listen", server, "--set", outside) as run,
        hand_started(first, f"http://{server}"),
    ):
        assert run.finish() == 0, run.output
    begun, before = params_of(folder / "aggregator" / checkpoint_name(0)), params_of(newest_of(first))
    assert all((begun[name] == before[name]).all() for name in before)


@pytest.mark.slow
def test_a_retained_round_can_be_selected_and_a_missing_one_lists_the_alternatives(first):
    kept = run(first, second(first, federatedJob={"name": "first", "checkpoint": "Round", "round": 2}))
    assert kept.returncode == 0, kept.stderr
    assert final(kept)["status"]["origin"]["round"] == 2
    gone = run(first, second(first, federatedJob={"name": "first", "checkpoint": "Round", "round": 0}))
    assert gone.returncode == 1
    status = final(gone)["status"]
    assert status["reason"] == "InitialModelLost"
    assert "does not keep the checkpoint of round 0; it has round 2 and 3" in status["message"]


@pytest.mark.slow
def test_a_missing_run_fails_immediately_and_shows_the_searched_path(first):
    done = run(first, second(first, federatedJob={"name": "nobody"}))
    assert done.returncode == 1
    assert "there is no run of nobody in" in final(done)["status"]["message"]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("by", "model", "expected_message"),
    [
        ("name", '{"hiddenSizes": [16]}', "tensor 'b1' has shape [32], expected [16]"),
        ("file", '{"hiddenSizes": [32, 8]}', "tensors are missing"),
    ],
)
def test_a_checkpoint_of_another_architecture_is_refused_with_the_first_tensor_that_differs(
    first, by, model, expected_message
):
    file = second(first, **ORIGINS[by](first))
    done = run(first, file, f"spec.model.parameters={model}")
    status = final(done)["status"]
    assert (done.returncode, status["reason"]) == (1, "ArchitectureMismatch"), done.stderr
    assert expected_message in status["message"]
    assert status["rounds"]["committed"] == -1
