"""Code that is submitted with a job, on a real API server with its garbage collector."""

import json
import secrets

import pytest

import fedjob
from tests.support.cluster.access import ApiError
from tests.support.own_algorithm import NAME, TRAITS_LINE, an_algorithm_project
from tests.support.own_code import FILES, a_project, write_files
from tests.support.runs import manifest
from tests.support.waiting import wait_until


@pytest.fixture
def where(cluster, home, tmp_path):
    return {"kubeconfig": cluster.access.kubeconfig(tmp_path / "kubeconfig", home)}


@pytest.fixture
def idle(folder):
    file = a_project(folder, suspend=True)
    (folder / "settings.json").unlink()  # it would need --include, and an idle job does not read it
    return fedjob.Job.from_yaml(file)


@pytest.fixture
def stock(cluster, home):
    """The Deployment from which `submit` learns the chart's images. Yields a function that changes the client's."""

    def spec(image):
        jobs = {"client": {"image": image}, "clientTorch": {"image": "r/client-torch:1"}}
        jobs["aggregator"] = {"image": "r/aggregator:1"}
        container = {"name": "operator", "image": "r/operator:1", "args": [f"--jobs={json.dumps(jobs)}"]}
        template = {"metadata": {"labels": {"a": "b"}}, "spec": {"containers": [container]}}
        return {"spec": {"replicas": 0, "selector": {"matchLabels": {"a": "b"}}, "template": template}}

    metadata = {"name": "operator", "labels": {"app.kubernetes.io/part-of": "fedjob"}}
    cluster.api.create("deployments", home, {"metadata": metadata, **spec("r/client:1")})
    yield lambda image: cluster.api.patch("deployments", home, "operator", spec(image))
    cluster.api.delete("deployments", home, "operator")


def maps(cluster, home):
    return {m["metadata"]["name"]: m for m in cluster.api.list("configmaps", home, labelSelector="fedjob.dev/job")}


def test_clients_evaluator_and_servers_run_the_code_as_a_local_run_does(cluster, home, call, folder, tmp_path):
    file = a_project(folder, evaluation={"modes": ["Evaluator"]}, inputs=["settings.json"])
    done = call("submit", file, "--include", "settings.json", "--watch", "--set", "spec.serve.replicas=1")
    assert done.returncode == 0, done.stdout + done.stderr
    assert done.stdout.startswith("federatedjob.fedjob.dev/walk created\n")
    assert all(name in done.stderr for name in FILES)
    assert "left out (looks like a secret): .env" in done.stderr
    status = cluster.status(home, "walk")
    assert status["model"]["digest"] == fedjob.Job.from_yaml(file).run(tmp_path / "run").digest
    assert {metric["name"]: metric["value"] for metric in status["metrics"]}["position"] == 4
    for change in (None, {"configMap": "other"}):
        with pytest.raises(ApiError, match="cannot be changed"):
            cluster.change(home, "walk", code=change)
    predict = ("predict", "walk", "-n", home, "--inputs", folder / "rows.csv")
    assert "4" in wait_until(lambda: call(*predict).stdout, "a prediction")


def test_each_job_owns_its_code(cluster, home, where, idle):
    first, twin = idle.submit(**where).spec.code, idle.replace(name="twin").submit(**where).spec.code
    run = idle.submit(replace=True, **where)
    again = run.spec.code
    assert first.digest == twin.digest == again.digest
    assert set(run.files) >= {"walk/client.py", "walk/steps.py"}
    wait_until(lambda: maps(cluster, home).keys() == {twin.config_map, again.config_map}, "the collector")
    assert maps(cluster, home)[again.config_map]["immutable"]


def test_a_refused_submission_changes_nothing(cluster, home, where, idle, call):
    code = idle.submit(**where).spec.code
    with pytest.raises(fedjob.ClusterError, match=r"already exists.*replace=True"):
        idle.submit(**where)
    with pytest.raises(fedjob.ClusterError, match="labels"):
        idle.replace("metadata.labels.a=not a label").submit(replace=True, **where)
    assert "dry run" in call("submit", a_project(idle.folder), "--replace", "--dry-run", "--watch").stdout
    assert list(maps(cluster, home)) == [cluster.job(home, "walk")["spec"]["code"]["configMap"]] == [code.config_map]


@pytest.mark.parametrize(
    ("verbs", "missing"),
    [(["create"], "patch, delete configmaps"), (["create", "patch", "delete"], "delete federatedjobs")],
)
def test_a_missing_permission_leaves_no_config_map(cluster, home, where, idle, call, verbs, missing):
    idle.submit(code=False, **where)
    rules = [
        {"apiGroups": ["fedjob.dev"], "resources": ["federatedjobs"], "verbs": ["get", "create"]},
        {"apiGroups": [""], "resources": ["configmaps"], "verbs": verbs},
    ]
    cluster.allow("user", home, home, rules)
    token = cluster.server.service_account_token(home, "user")
    done = call("submit", a_project(idle.folder), "--code", "--replace", token=token)
    assert f"permission to {missing}" in done.stderr
    assert maps(cluster, home) == {}


@pytest.mark.parametrize(("size", "why"), [(1, "permission to create"), (1_200_000, "the limit is")])
def test_code_that_an_unknown_image_may_have_need_not_be_sent(cluster, home, idle, call, size, why):
    rule = {"apiGroups": ["fedjob.dev"], "resources": ["federatedjobs"], "verbs": ["get", "create"]}
    cluster.allow("user", home, home, [rule])
    file = a_project(idle.folder, suspend=True)
    write_files(idle.folder, {"walk/noise.py": f"# {secrets.token_hex(size)}"})
    done = call("submit", file, token=cluster.server.service_account_token(home, "user"))
    assert done.returncode == 0, done.stderr
    assert "no code is sent" in done.stderr
    assert why in done.stderr
    assert "code" not in cluster.job(home, "walk")["spec"]


def test_a_custom_image_keeps_its_trainer_unless_code_is_asked_for(where, idle, stock):
    def code_of(job, **options):
        return job.submit(replace=True, **options, **where).spec.code

    named = idle.replace("spec.clientGroups[0].image=mine:1")
    assert not code_of(idle).fallback
    with pytest.warns(fedjob.FedjobWarning, match="runs the trainer of its image"):
        assert code_of(named) is None
    assert code_of(named, code=True).groups == code_of(idle, image="mine:1").groups == ("clients",)
    stock("r/mine:1")
    with pytest.warns(fedjob.FedjobWarning, match="runs the trainer of its image"):
        assert code_of(idle) is None
    stock("r/client:patched")
    assert code_of(idle).fallback
    assert not code_of(idle, code=True).fallback


def test_a_job_of_members_has_no_code(where, idle):
    members = idle.replace(client_groups=[{"name": "sites", "trainer": "walk.client:Walk", "external": {}}])
    assert members.submit(**where).spec.code is None


def test_pytorch_is_noted_for_the_operator(where, idle, stock):
    write_files(idle.folder, {"walk/steps.py": "from fedjob_client.torch import TorchTrainer"})
    assert idle.submit(**where).spec.code.torch


def test_code_that_cannot_be_sent_is_refused_with_the_remedy(cluster, home, where, idle, stock):
    with pytest.raises(fedjob.UsageError, match=r"(?s)absent is not in.*COPY absent.py /opt/trainer"):
        idle.replace(trainer="absent:Trainer").submit(**where)
    (idle.folder / "noise.bin").write_bytes(secrets.token_hex(1_200_000).encode())
    with pytest.raises(fedjob.UsageError, match=r"(?s)limit is 1,048,576.*noise.bin.*spec.code.git"):
        idle.submit(include="*.bin", **where)
    assert cluster.api.list("federatedjobs", home) == []


def test_the_status_names_a_library_that_the_image_lacks_before_any_client_starts(cluster, home, where, folder):
    job = fedjob.Job.from_yaml(a_project(folder))
    write_files(folder, {"walk/steps.py": "import absent_library"})
    job.submit(image="mine:1", include="settings.json", **where)
    message = cluster.until_reason(home, "walk", "InvalidRequirements")["message"]
    assert "walk/steps.py, line 1: `import absent_library` fails" in message
    assert cluster.pods(home, "walk", "client") == []


def test_a_submitted_algorithm_runs_and_an_applied_one_needs_its_traits(cluster, home, where, folder):
    run = fedjob.Job.from_yaml(an_algorithm_project(folder, group={"backoffLimit": 0})).submit(**where)
    cluster.until_phase(home, "tally", "Complete")
    assert set(run.files) >= {"tally.py", "tally_units.py"}
    with cluster.proxy() as proxy:
        kubeconfig = cluster.access.at(proxy.url).kubeconfig(folder / "proxied", home)
        assert set(fedjob.open("tally", kubeconfig=kubeconfig).model()["w"].flat) == {0.25}

    spec = cluster.job(home, "tally")["spec"]
    for name, traits in (("undeclared", {}), ("misdeclared", {"traits": {}})):
        cluster.submit(home, manifest(name, **spec | {"strategy": {"name": NAME, **traits}}))
    for name in ("undeclared", "misdeclared"):
        cluster.until_phase(home, name, "Failed")
        status = cluster.status(home, name)
        assert status["reason"] == "InvalidSpec"
        assert TRAITS_LINE in status["message"]
