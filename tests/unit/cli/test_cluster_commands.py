"""Cluster commands without a cluster: context selection, and the error when kubectl is missing."""

import json
import sys
from contextlib import nullcontext

import pytest
from click.testing import CliRunner

from fedjob.__main__ import PLUGIN, cli
from fedjob.cluster import continuation
from fedjob.kubectl import Kubectl
from fedjob.logs import ProgramFilter, show_logs
from fedjob.manifest import check_document
from fedjob_operator.api.status import BestModel
from fedjob_operator.api.types import Phase, dump
from fedjob_operator.api.v1alpha1 import JOB_UID_LABEL
from fedjob_operator.core.conditions import finish
from fedjob_operator.core.finished import resume_point
from fedjob_protocol.reasons import Reason
from tests.support.builders import EPOCH, a_job, chain_digest, decided, seen


def test_namespace_and_context_come_from_kubectl(monkeypatch):
    monkeypatch.setattr("shutil.which", lambda name: f"/bin/{name}")
    command = Kubectl(namespace="lab", context="far").command("get", "pods")
    assert command == ["/bin/kubectl", "--namespace", "lab", "--context", "far", "get", "pods"]
    assert Kubectl().command("get") == ["/bin/kubectl", "get"]


@pytest.mark.parametrize(
    ("program", "arguments", "is_cluster"),
    [
        ("fedjob", [], False),
        ("fedjob", ["-n", "lab"], True),
        ("fedjob", ["--context", "far"], True),
        (PLUGIN, [], True),
    ],
)
def test_the_target_is_a_folder_unless_a_cluster_is_given_or_kubectl_is_the_caller(
    monkeypatch, tmp_path, program, arguments, is_cluster
):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "j").mkdir()
    asked = []
    monkeypatch.setattr("fedjob.kubectl.opened", lambda target, kubectl: nullcontext((kubectl is not None, target)))
    monkeypatch.setattr("fedjob.models.pull", lambda source, **_: asked.append(source))
    done = CliRunner().invoke(cli, ["model", "pull", "j", *arguments], prog_name=program)
    assert done.exit_code == 0, done.output
    assert asked == [(is_cluster, "j")]


def test_the_plugin_lists_cluster_commands():
    commands = {"run": False, "lab": False, "submit": True, "model": True}
    for program, has_local in (("fedjob", True), (PLUGIN, False)):
        shown = CliRunner().invoke(cli, ["--help"], prog_name=program).stdout
        found = {name: f"\n  {name} " in shown for name in commands}
        assert found == {name: is_cluster or has_local for name, is_cluster in commands.items()}


def test_a_missing_folder_falls_back_to_a_cluster_job(monkeypatch):
    monkeypatch.setenv("PATH", "/nowhere")
    done = CliRunner().invoke(cli, ["rounds", "j"])
    assert done.stderr == (
        "fedjob: there is no folder j, so it is treated as a job on a cluster: "
        "kubectl is not on PATH; commands for a cluster need it\n"
    )
    assert "j has no run" in CliRunner().invoke(cli, ["rounds", "./j"]).stderr


@pytest.mark.parametrize(
    ("arguments", "field"),
    [
        (["--rounds", "3"], "spec.rounds=3"),
        (["--learning-rate=0.1"], "spec.training.learningRate=0.1"),
        (["--num-clients"], "spec.clientGroups[0].replicas=VALUE"),
    ],
)
def test_an_option_of_another_tool_suggests_the_manifest_field(arguments, field):
    done = CliRunner().invoke(cli, ["run", "job.yaml", *arguments])
    assert done.exit_code == 2
    assert f"--set {field}\n" in done.output


KUBECTL = r"""#!{python}
import json, pathlib, sys
folder, (verb, name) = pathlib.Path(__file__).parent, sys.argv[1:3]
if verb == "logs":
    print(name, "says\x1b", *sys.argv[3:])
elif verb in ("create", "patch", "delete"):
    job = {{"metadata": {{"name": "j", "uid": "u"}}}}
    print(json.dumps(job, indent=1) if "--output=json" in sys.argv else f"{{verb}} j")
else:
    answers = sorted(folder.glob(f"{{name.partition('.')[0]}}-*"))
    print(answers[0].read_text())
    if len(answers) > 1:
        answers[0].unlink()
"""


@pytest.fixture
def kubectl(monkeypatch, tmp_path):
    """Create a folder with a fake kubectl that responds with the files in it."""
    program = tmp_path / "kubectl"
    program.write_text(KUBECTL.format(python=sys.executable))
    program.chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path))
    return tmp_path


@pytest.mark.parametrize(
    ("command", "text", "document"),
    [
        (["submit", "job.yaml"], "create j\n", {"metadata": {"name": "j", "uid": "u"}}),
        (["stop", "j"], "patch j\n", {"metadata": {"name": "j", "uid": "u"}}),
        (["resume", "j"], "patch j\n", {"metadata": {"name": "j", "uid": "u"}}),
        (
            ["delete", "j", "--yes"],
            "delete j\nthe models are kept in persistentvolumeclaim/c\n",
            {"deleted": "j", "kept": ["persistentvolumeclaim/c"]},
        ),
    ],
)
def test_a_cluster_change_is_reported_as_text_or_json(kubectl, monkeypatch, command, text, document):
    monkeypatch.chdir(kubectl)
    job = a_job().build()
    (kubectl / "job.yaml").write_text(json.dumps(dump(job)))
    (kubectl / "federatedjobs-0").write_text(json.dumps(dump(job)))
    claim = {"metadata": {"name": "c", "labels": {JOB_UID_LABEL: job.metadata.uid}}}
    (kubectl / "persistentvolumeclaims-0").write_text(json.dumps({"items": [claim]}))
    assert CliRunner().invoke(cli, command, prog_name=PLUGIN).output == text
    done = CliRunner().invoke(cli, [*command, "--output=json"], prog_name=PLUGIN)
    assert (done.exit_code, json.loads(done.stdout)) == (0, document)


def test_followed_logs_continue_with_the_replacement_pod(monkeypatch, kubectl, capfd):
    monkeypatch.setattr("fedjob.logs.LOOK_SECONDS", 0.0)

    def pod(name, state):
        labels = {"fedjob.dev/role": "client"}
        return {
            "metadata": {"uid": name, "name": name, "labels": labels},
            "status": {"containerStatuses": [{"state": state}]},
        }

    looks = [
        [],
        [pod("a", {"waiting": {}})],
        [pod("a", {"running": {}})],
        [pod("a", {"terminated": {}}), pod("b", {"running": {}})],
    ]
    for number, pods in enumerate(looks):
        (kubectl / f"pods-{number}").write_text(json.dumps({"items": pods}))
        job = a_job().committed(0).build()
        if number == len(looks) - 1:
            job = a_job().committed(2).build()
            job = job.model_copy(update={"status": decided(job, seen().aggregator(committed=2)).status})
            assert job.status.phase is Phase.COMPLETE
        (kubectl / f"federatedjobs-{number}").write_text(json.dumps(dump(job)))
    assert show_logs(Kubectl(), ProgramFilter(job="job"), follow=True, tail=5) == 0
    assert sorted(capfd.readouterr().out.splitlines()) == [
        "a says  --follow --tail=5 --prefix",
        "b says  --follow --tail=5 --prefix",
    ], "terminal control characters are removed"


def test_a_failed_job_is_continued_with_the_rounds_that_are_left():
    job = a_job().having(rounds=5, suspend=True, aggregator={"storage": {"claimName": "mine"}}).committed(3).build()
    document = continuation(job, "Final", {"job", "job-2"})
    assert (document["metadata"]["name"], document["spec"]["rounds"]) == ("job-3", 2)
    assert document["spec"]["model"]["initFrom"] == {"federatedJob": {"name": "job", "checkpoint": "Final"}}
    spec = check_document(document).spec
    assert (spec.suspend, spec.aggregator.storage.claim_name) == (False, None), "the failed job's own"


@pytest.mark.parametrize(
    ("reason", "begins"),
    [(Reason.TRAINER_ERROR, ("Final", 3)), (Reason.DIVERGED, ("Best", 1)), (Reason.CHECKPOINT_LOST, None)],
)
def test_a_job_that_diverged_is_continued_from_its_best_model(reason, begins):
    best = BestModel(round=1, value=0.9, digest=chain_digest(1))
    job = a_job().committed(3).with_status(best=best).build()
    status = finish(job.status, failed=True, reason=reason, message="", now=EPOCH)
    assert resume_point(status) == begins
