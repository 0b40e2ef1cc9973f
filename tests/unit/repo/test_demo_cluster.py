"""What `make demo-cluster` calls. Scripts stand in for its tools; tests/e2e/test_quickstart.py runs the real ones."""

import shutil
import subprocess

import pytest

from tests.support.repository import ROOT, blocks

TOOL = """#!/bin/sh
call="${0##*/} $*"
echo "$KUBECONFIG$HELM_KUBECONTEXT $call" >> calls
case $call in
  "$FAILING"*) exit 1;;
  'kind get clusters') printf '%s\\n' $CLUSTERS;;
  *status.phase*) echo "$PHASE";;
  *status.reason*) echo 'QuorumLost: too few clients';;
esac
"""
USERS_SETTINGS = {"KUBECONFIG": "users-config", "HELM_KUBECONTEXT": "production"}


@pytest.fixture
def demo(tmp_path):
    (tmp_path / "examples").mkdir()
    for name in ("Makefile", "VERSION", "examples/demo-cluster.sh"):
        shutil.copy(ROOT / name, tmp_path / name)
    tools = tmp_path / "bin"
    tools.mkdir()
    for name in ("make", "cat", "dirname", "getconf", "grep", "mkdir", "rm", "uname"):
        (tools / name).symlink_to(shutil.which(name) or name)
    for name in ("docker", "kind", "kubectl", "helm"):
        (tools / name).write_text(TOOL)
        (tools / name).chmod(0o755)
    (tmp_path / "calls").touch()

    def run(**settings):
        defaults = {"PATH": str(tools), "FAILING": "nothing", "CLUSTERS": "fedjob-demo-2 work", "PHASE": "Complete"}
        variables = defaults | USERS_SETTINGS | settings
        return subprocess.run(
            ["make", "demo-cluster"], cwd=tmp_path, env=variables, capture_output=True, text=True, check=False
        )

    return run


def calls(folder, start=""):
    """Return the commands with this start, each with the settings that select its cluster."""
    pairs = (line.split(" ", 1) for line in (folder / "calls").read_text().splitlines())
    return {command: settings for settings, command in pairs if command.startswith(start)}


def test_all_missing_tools_are_named_before_anything_is_done(demo, tmp_path):
    for name in ("kind", "helm"):
        (tmp_path / "bin" / name).unlink()
    done = demo()
    assert done.returncode != 0
    assert "not found on PATH: kind, helm." in done.stderr
    assert calls(tmp_path) == {}


def test_it_creates_its_own_cluster_and_builds_three_images(demo, tmp_path):
    done = demo(TORCH="1", PUSH="1")
    assert done.returncode == 0, done.stderr
    assert list(calls(tmp_path, "kind create")) == ["kind create cluster --name fedjob-demo"]
    built = [command.partition("--tag fedjob.invalid/")[2].split(":")[0] for command in calls(tmp_path, "docker build")]
    assert built == ["operator", "client", "aggregator"]
    assert not any("--push" in command for command in calls(tmp_path))
    assert "kind delete cluster --name fedjob-demo" in done.stdout


@pytest.mark.parametrize(("settings", "cluster"), [({}, "fedjob-demo"), ({"KIND_CLUSTER_NAME": "work"}, "work")])
def test_no_tool_sees_the_users_kubeconfig_or_context(demo, tmp_path, settings, cluster):
    assert demo(**settings).returncode == 0
    seen = {*calls(tmp_path, ("kind", "kubectl", "helm")).values()}
    assert seen == {f"{tmp_path}/build/{cluster}.kubeconfig"}


def test_a_named_cluster_is_neither_created_again_nor_offered_for_deletion(demo, tmp_path):
    done = demo(KIND_CLUSTER_NAME="work")
    assert calls(tmp_path, "kind create") == {}
    assert "helm uninstall" in done.stdout
    assert "kind delete" not in done.stdout


@pytest.mark.parametrize(
    ("settings", "message"),
    [
        ({"FAILING": "docker info"}, "Docker does not answer"),
        ({"FAILING": "kubectl get nodes", "CLUSTERS": "fedjob-demo"}, "the cluster fedjob-demo does not answer"),
        ({"FAILING": "helm"}, "Helm could not install the operator"),
        ({"PHASE": "Failed"}, "the job is not complete: QuorumLost: too few clients"),
        ({"FAILING": "kubectl wait", "PHASE": "Running"}, "the job is not complete"),
    ],
)
def test_a_failure_is_explained(demo, settings, message):
    done = demo(**settings)
    assert done.returncode != 0
    assert message in done.stderr


@pytest.mark.parametrize("page", ["README.md", "docs/start/first-cluster.md"])
def test_the_pages_install_the_chart_as_the_demo_does(demo, tmp_path, page):
    demo()
    (shown,) = [line for block in blocks(ROOT / page, "sh") for line in block.splitlines() if line.startswith("helm ")]
    assert calls(tmp_path, shown)
