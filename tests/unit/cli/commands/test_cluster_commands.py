"""Cluster commands without a cluster: context selection, and the error when a kubeconfig is missing."""

import pytest
from click.testing import CliRunner

from fedjob._cli.commands.root import PLUGIN, cli
from fedjob._cluster.job import ClusterJob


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
    monkeypatch.setattr("fedjob._results.source.serving_job", lambda _, name: name)
    monkeypatch.setattr("fedjob._cli.models.pull", lambda source, **_: asked.append(isinstance(source, ClusterJob)))
    done = CliRunner().invoke(cli, ["model", "pull", "j", *arguments], prog_name=program)
    assert done.exit_code == 0, done.output
    assert asked == [is_cluster]


def test_the_plugin_lists_cluster_commands():
    commands = {"run": False, "lab": False, "submit": True, "model": True}
    for program, has_local in (("fedjob", True), (PLUGIN, False)):
        shown = CliRunner().invoke(cli, ["--help"], prog_name=program).stdout
        found = {name: f"\n  {name} " in shown for name in commands}
        assert found == {name: is_cluster or has_local for name, is_cluster in commands.items()}


def test_the_help_lists_every_command_once_under_its_task():
    shown = CliRunner().invoke(cli, ["--help"], prog_name="fedjob", terminal_width=78).stdout
    _, *tasks = shown.partition("Options:")[2].split("\n\n")
    listed = {task.splitlines()[0]: [line.split()[0] for line in task.splitlines()[1:]] for task in tasks}
    assert sorted(name for names in listed.values() for name in names) == sorted(cli.commands)
    assert listed["Start here:"] == ["init", "check", "run", "describe", "report", "predict", "model"]
    assert [*listed.values()][-1][-2:] == ["server", "lab"]
    assert "..." not in "".join(tasks)


def test_a_missing_folder_falls_back_to_a_cluster_job(monkeypatch):
    monkeypatch.setenv("KUBECONFIG", "/nowhere")
    monkeypatch.delenv("KUBERNETES_SERVICE_HOST", raising=False)
    done = CliRunner().invoke(cli, ["rounds", "j"])
    assert done.stderr == (
        "fedjob: there is no folder j, so it is treated as a job on a cluster: "
        "there is no kubeconfig /nowhere; name yours in KUBECONFIG\n"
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
