"""docs/training/personal-models.md: a client's exported model gives the metrics that the client has reported."""

import json
import shutil

import numpy as np
import pytest

import fedjob
from fedjob._cluster.job import ClusterJob
from fedjob._results.own_model import read_own_model, wanted_model
from fedjob_protocol._numerics.tensors import decode
from tests.integration.steering import invoke
from tests.support import runs
from tests.support.cohorts import OUTCOMES, cohort, write_table
from tests.support.federations import CLIENT
from tests.support.outside import hand_started
from tests.support.tcp_ports import free_port

ROUNDS = 4
SPEC = {
    "rounds": ROUNDS,
    "model": {"name": "mlp", "parameters": {"hiddenSizes": [16]}, "exclude": ["?2"]},
    "data": {"name": "digits", "partition": {"scheme": "Dirichlet", "alpha": 0.5}},
    "training": {"batchSize": 16, "learningRate": 0.1, "localBaseline": True},
    "evaluation": {"modes": ["Clients"]},
}
GROUPS = [{"name": "north", "replicas": 1}, {"name": "hosted", "replicas": 2, "clientsPerPod": 2}]


@pytest.fixture(scope="module")
def run(tmp_path_factory):
    folder = tmp_path_factory.mktemp("own")
    file = runs.write_manifest(folder, runs.manifest("job", clientGroups=GROUPS, **SPEC))
    done = runs.fedjob("run", file, "--dir", folder / "run", cwd=folder)
    assert done.returncode == 0, done.stderr
    return fedjob.open(folder / "run")


def measured(run, model):
    found = run.predict(model=model, samples=10_000).details
    chances, labels = np.array(found["probabilities"]), found["labels"]
    loss = -np.log(chances[np.arange(len(labels)), labels]).mean()
    return pytest.approx({"loss": loss, "accuracy": np.mean(chances.argmax(1) == labels)}, rel=1e-5)


def evaluation(run, index):
    return next(each for each in run.rounds().details[-1].client_evaluations if each.client == index)


@pytest.mark.parametrize(("name", "index"), [pytest.param("north", 0, marks=pytest.mark.slow), ("hosted-2", 2)])
def test_a_pulled_model_gives_the_metrics_of_its_client(run, tmp_path, name, index):
    done = invoke("model", "pull", run.dir, "--client", name, "-o", "json", cwd=tmp_path)
    assert done.exit_code == 0, done.stderr
    written = json.loads(done.stdout)
    assert written["path"].endswith(f"-{index}-round-{ROUNDS}.safetensors")
    reported, card = dict(evaluation(run, index).metrics), json.loads((tmp_path / written["card"]).read_bytes())
    assert reported == measured(run, tmp_path / written["path"])
    assert (card["metrics"], card["client"]["checkpoint"]) == (reported, run.digest)
    assert reported != run.metrics


@pytest.mark.slow
@pytest.mark.parametrize("index", [0, 2])
def test_a_model_trained_alone_gives_the_metrics_of_its_comparison(run, index):
    model, compared = run.model(client=index, alone=True), evaluation(run, index).baseline.metrics
    assert {name: each.alone for name, each in compared.items()} == model.card["metrics"] == measured(run, model)
    assert model.card["metrics"]["loss"] != evaluation(run, index).metrics["loss"]


@pytest.mark.slow
def test_a_pulled_fit_of_one_site_gives_the_metrics_of_its_comparison_with_newton(tmp_path):
    files = [write_table(tmp_path / f"{name}.csv", cohort(seed, 300)) for seed, name in enumerate(("north", "south"))]
    spec = SPEC | {"rounds": 20, "model": {"name": "logistic"}, "strategy": {"name": "Newton"}}
    spec |= {"data": {"name": "table", "parameters": OUTCOMES["logistic"]}, "training": {"localBaseline": True}}
    groups = [{"name": file.stem, "replicas": 1, "data": {"path": file.name}} for file in files]
    file = runs.write_manifest(tmp_path, runs.manifest("job", clientGroups=groups, **spec))
    done = runs.fedjob("run", file, "--dir", tmp_path / "run", cwd=tmp_path)
    assert done.returncode == 0, done.stderr
    done = invoke("model", "pull", tmp_path / "run", "--client", "south", "--alone", "-o", "json", cwd=tmp_path)
    assert done.exit_code == 0, done.stderr
    run, written = fedjob.open(tmp_path / "run"), json.loads(done.stdout)
    compared = evaluation(run, 1).baseline.metrics
    alone = {name: each.alone for name, each in compared.items()}
    assert json.loads((tmp_path / written["card"]).read_bytes())["metrics"] == alone
    assert {name: alone[name] for name in ("loss", "accuracy")} == measured(run, tmp_path / written["path"])
    assert alone["loss"] != pytest.approx(compared["loss"].federated, rel=1e-3)


@pytest.mark.slow
def test_the_formats_and_python_have_the_same_tensors(run, tmp_path):
    model = run.model(client=1)
    assert sorted(model) == ["b1", "b2", "w1", "w2"]
    with np.load(model.save(tmp_path / "own.npz")) as saved:
        assert all(np.array_equal(saved[name], model[name]) for name in model)
    assert dict(evaluation(run, 1).metrics) == measured(run, model)
    done = invoke("predict", run.dir, "--model", model.save(tmp_path / "own.safetensors"), cwd=tmp_path)
    assert (done.exit_code, done.stderr) == (0, "")


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        ("model pull RUN --client south", "no client 'south'; use an index, or one of north, hosted-1, hosted-2"),
        ("model pull RUN --client 3", "has no client '3'"),
        ("model pull RUN --alone", "name it with --client"),
        ("model pull RUN --client north --state-dir .", "the state of north-0 is lost or elsewhere"),
        ("model pull RUN --client north --state-dir other", "has the state of another job (earlier)"),
        ("predict RUN --model other/text", "is not a whole model in the format safetensors"),
        ("predict RUN --model other/model", "is not a model of job job"),
        ("predict RUN --model other/model --checkpoint 2", "use --model or --checkpoint, not both"),
    ],
)
def test_mistakes_are_named(run, tmp_path, arguments, message):
    (tmp_path / "other/earlier/client-0").mkdir(parents=True)
    (tmp_path / "other/text").write_text("no model", encoding="utf-8")
    checkpoint = (run.dir / "aggregator" / run.status.model.path).read_bytes()
    (tmp_path / "other/model").write_bytes(checkpoint[:-1] + bytes([checkpoint[-1] ^ 1]))
    done = invoke(*(run.dir if word == "RUN" else word for word in arguments.split()), cwd=tmp_path)
    assert (done.exit_code != 0, message in done.stderr) == (True, True), done.stderr
    assert [file.name for file in tmp_path.iterdir()] == ["other"]


def test_a_job_without_own_models_says_so(run):
    job = run._source.load()
    model, training = job.spec.model.model_copy(update={"exclude": ()}), {"local_baseline": False}
    spec = job.spec.model_copy(update={"model": model, "training": job.spec.training.model_copy(update=training)})
    for is_alone, message in [(False, "has no personal layers"), (True, "run it with spec.training.localBaseline")]:
        with pytest.raises(fedjob.UsageError, match=message):
            wanted_model(job.model_copy(update={"spec": spec}), "north", run.digest, is_alone=is_alone)


@pytest.mark.slow
def test_a_job_on_a_cluster_names_the_claim_and_takes_its_copy(run, tmp_path):
    job, records, source = run._source.load(), run.rounds().details, ClusterJob.__new__(ClusterJob)
    own, checkpoint = wanted_model(job, 2, run.digest, is_alone=False), run._source.model(job, ROUNDS)[0]
    with pytest.raises(fedjob.UsageError, match=r"is on the claim \S*fedjob-state\S*-1; copy that"):
        read_own_model(source, job, own, checkpoint, records, None)
    copy = shutil.copytree(run.dir / "clients", tmp_path / "state")
    arrays, _ = decode(read_own_model(source, job, own, checkpoint, records, copy))
    assert np.array_equal(arrays["w2"], run.model(client=2)["w2"])


@pytest.mark.slow
def test_a_member_exports_its_model_after_the_job_and_its_process_have_ended(tmp_path):
    groups, server = [{"name": "sites", "external": {"minClients": 1}}], f"127.0.0.1:{free_port()}"
    file = runs.write_manifest(tmp_path, runs.manifest("job", clientGroups=groups, **SPEC))

    def export(job, *options):
        return runs.fedjob("export", job, "--state-dir", "site", *options, cwd=tmp_path, program=CLIENT)

    with (
        runs.live_run(file, tmp_path / "run", "--listen", server) as live,
        hand_started(tmp_path, f"http://{server}", 1, "--state-dir", str(tmp_path / "site")) as (member,),
    ):
        assert live.finish() == 0, live.output
        member.wait_for_log("the job is finished")
    done, run = export("job", "--file", "own.safetensors"), fedjob.open(tmp_path / "run")
    assert done.returncode == 0, done.stderr
    assert dict(evaluation(run, 0).metrics) == measured(run, tmp_path / "own.safetensors")
    assert export("job", "--alone", "--file", "alone.safetensors").returncode == 0
    alone = {name: each.alone for name, each in evaluation(run, 0).baseline.metrics.items()}
    assert alone == measured(run, tmp_path / "alone.safetensors")
    assert "use --force" in export("job", "--file", "own.safetensors").stderr
    assert "has no own model of a job 'other'; it has those of" in export("other", "--file", "x").stderr
    with pytest.raises(fedjob.UsageError, match="only at its site; export it there with `fedjob-client export job`"):
        run.model(client=0)
    head = decode((tmp_path / "own.safetensors").read_bytes())[0]["w2"].tobytes()
    assert not any(head in each.read_bytes() for each in (tmp_path / "run").rglob("*") if each.is_file())
