"""A user with the role `admin` in one namespace follows docs/operate/install.md, and uses every command."""

import json
import shlex
import subprocess
import urllib.request
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

import click
import pytest
from click.testing import CliRunner

import fedjob
from fedjob._cli.commands import root
from fedjob._cluster import doctor
from fedjob._cluster.job import ClusterJob
from tests.chart.helm import CHART, Helm, HelmError
from tests.support.cluster import apiserver
from tests.support.cluster.cluster import Cluster
from tests.support.cluster.hubs import a_federation
from tests.support.cluster.jobs import a_job
from tests.support.cluster.node_logs import LoggingKubelet
from tests.support.cluster.operators import MODULE, OperatorProcess, tracebacks
from tests.support.projects import PROPOSAL
from tests.support.repository import ROOT, blocks
from tests.support.runs import FEDJOB, environment
from tests.support.waiting import wait_until

HOME, ALICE = "team-a", "system:serviceaccount:default:alice"
PAGE = ROOT / "docs/operate/install.md"
GRANT, INSTALL, DOCTOR, UPGRADE, UNINSTALL = (block for block in blocks(PAGE, "sh") if HOME in block)
(REFUSAL,) = (block for block in blocks(PAGE, "text") if block.startswith("Error: "))
NAMESPACED = {"ConfigMap", "Deployment", "NetworkPolicy", "Pod", "PodDisruptionBudget", "Role", "RoleBinding"}
NAMESPACED |= {"Service", "ServiceAccount", "ServiceMonitor", "PodMonitor", "PrometheusRule"}


def commands_of(block):
    """Return the arguments of each command in a block of the page, with absolute paths."""
    paths = {"crds/": str(ROOT / "crds"), "charts/fedjob": str(CHART), "--user=alice": f"--user={ALICE}"}
    lines = block.replace("\\\n", "").splitlines()
    # No kubelet starts the operator's pod here, so helm would wait in vain.
    return [[paths.get(word, word) for word in shlex.split(line)[1:] if word != "--wait"] for line in lines]


@dataclass
class Tenant:
    cluster: Cluster
    helm: Helm
    kubeconfig: Path

    def follow(self, block):
        (arguments,) = commands_of(block)
        return self.helm.run(*arguments)

    def __call__(self, line, code=0):
        done = CliRunner().invoke(root.cli, shlex.split(line), env={"KUBECONFIG": str(self.kubeconfig)})
        assert done.exception is None or isinstance(done.exception, SystemExit), done.exception
        assert done.exit_code == code, f"{line}: {done.output}"
        return done.output

    def page(self, line):
        """Return the page that a command serves."""
        settings = {"env": environment(KUBECONFIG=str(self.kubeconfig)), "stdout": subprocess.PIPE, "text": True}
        with subprocess.Popen([FEDJOB, *shlex.split(line), "--no-browser", "-o", "json"], **settings) as child:
            try:
                with urllib.request.urlopen(json.loads(child.stdout.readline())["url"]) as answer:
                    return answer.read().decode()
            finally:
                child.terminate()

    def findings(self):
        return {row["check"]: row for row in fedjob.doctor(kubeconfig=self.kubeconfig)}

    @contextmanager
    def operator(self, folder):
        """Run the installed operator with the arguments and the account of its Deployment."""
        pod = self.cluster.api.get("deployments", HOME, "fedjob-operator")["spec"]["template"]["spec"]
        token = self.cluster.server.service_account_token(HOME, pod["serviceAccountName"])
        with self.cluster.proxy() as proxy:
            access, arguments = self.cluster.access.who(token).at(proxy.url), pod["containers"][0]["args"]
            proxy.token = token
            operator = OperatorProcess(access, HOME, folder, arguments=(*MODULE, *arguments))
            operator.start()
            try:
                yield
            finally:
                operator.stop()
        assert [str(call) for call in proxy.calls if call.code == 403] == []
        assert tracebacks(operator) == []


@pytest.fixture(scope="module")
def tenant(api_server, tmp_path_factory):
    """A user after the administrator's step, on a cluster whose built-in roles are complete."""
    api_server.create_namespace(HOME, {"pod-security.kubernetes.io/enforce": "restricted"})
    bound = ["create", "rolebinding", "admin", "-n", HOME, "--clusterrole=admin", f"--user={ALICE}"]
    for arguments in (bound, *commands_of(GRANT)):
        done = api_server.kubectl(*arguments)
        assert done.returncode == 0, done.stderr
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(apiserver, "CONTROLLERS", f"{apiserver.CONTROLLERS},clusterrole-aggregation-controller")
        api_server.start_controllers()
    may = ["auth", "can-i", "-n", HOME, f"--as={ALICE}", "get", "pods"]
    wait_until(lambda: api_server.kubectl(*may).returncode == 0, "the rules of the role admin")
    folder, token = tmp_path_factory.mktemp("tenant"), api_server.service_account_token("default", "alice")
    cluster = Cluster(api_server, folder, node=LoggingKubelet)
    with cluster.proxy() as proxy:  # the API server does not call pods on loopback addresses
        proxy.token = token
        helm = Helm(api_server.kubeconfig(folder / "helm", token=token, namespace=HOME))
        yield Tenant(cluster, helm, cluster.access.who(token).at(proxy.url).kubeconfig(folder / "commands", HOME))
    cluster.close()


@pytest.fixture
def installed(tenant, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    tenant.follow(INSTALL)
    with tenant.operator(tmp_path / "operator"):
        yield tenant
        tenant.cluster.clear(HOME)
    tenant.follow(UNINSTALL)


def test_no_value_adds_anything_outside_the_namespace(helm):
    monitors = {f"metrics__{name}__enabled": True for name in ("serviceMonitor", "podMonitor", "rules", "board")}
    rendered = helm.template(namespace=HOME, namespaced=True, operator__replicas=2, **monitors)
    places = {(each["kind"], each["metadata"].get("namespace")) for each in rendered.documents}
    assert places == {(kind, HOME) for kind in NAMESPACED}
    assert rendered.one("PodMonitor")["spec"]["namespaceSelector"] == {"matchNames": [HOME]}


@pytest.mark.parametrize(
    "values",
    [
        {"watchNamespaces": [HOME, "other"]},
        {"test__namespace": "other"},
        {"createNamespace": True},
        {"crds__adopt": True},
        {"admissionPolicy__namespaceLabels": {"a": "b"}},
    ],
)
def test_values_that_need_more_rights_are_refused(helm, values):
    with pytest.raises(HelmError, match=r"namespaced .*; remove"):
        helm.template(namespace=HOME, namespaced=True, **values)


def test_the_chart_is_installed_upgraded_and_removed(tenant):
    with pytest.raises(HelmError, match="forbidden"):
        tenant.helm.install("fedjob", HOME)
    notes = tenant.follow(INSTALL)
    assert (f"watches the jobs in {HOME}." in notes, "delete crd" in notes) == (True, False)
    tenant.follow(UPGRADE)
    tenant.helm.upgrade("fedjob", HOME, "--reuse-values", operator__replicas=2)
    hooks = tenant.helm.run("get", "hooks", "fedjob", "--namespace", HOME)
    tried = tenant.cluster.server.kubectl("create", f"--as={ALICE}", "-f", "-", stdin=hooks)
    assert tried.returncode == 0, tried.stderr
    tenant.cluster.server.kubectl("delete", "-f", "-", stdin=hooks)
    tenant.follow(UNINSTALL)
    assert tenant.cluster.api.list("deployments", HOME) == []

    separate = {"crds__enabled": False, "rbac__userRoles": False, "admissionPolicy__enabled": False}
    tenant.helm.install("fedjob", HOME, watchNamespaces=[HOME], **separate)
    tenant.follow(UNINSTALL)


def test_doctor_says_what_it_cannot_see(tenant, monkeypatch):
    (arguments,) = commands_of(DOCTOR)
    lines = tenant(shlex.join(arguments)).splitlines()
    assert tenant("doctor --strict", code=3).splitlines() == lines
    assert [line.split()[1] for line in lines if "not checked" in line] == ["operator:", "images:", "storage:", "GPUs:"]
    assert all(line.startswith("SKIP ") == ("not checked" in line) for line in lines)
    assert lines[-1].startswith("No problem was found, but it is unknown whether jobs would run.")

    tenant.cluster.submit(HOME, a_job("doctor"))  # also the name of the job that it tries
    monkeypatch.setattr(doctor, "UNREAD_AFTER", -doctor.UNREAD_AFTER)
    found = tenant.findings()
    assert (found["resource"]["status"], found["operator"]["status"]) == ("ok", "fix")
    assert f"--namespace {HOME} --set namespaced=true" in found["operator"]["remedy"]
    tenant.cluster.clear(HOME)

    tenant.follow(INSTALL)
    assert "FIX  operator: none is running; jobs wait" in tenant("doctor", code=1)
    tenant.follow(UNINSTALL)


def cluster_commands(group, prefix=""):
    """Yield the names of all commands that can select a cluster."""
    for name, command in group.commands.items():
        if isinstance(command, click.Group):
            yield from cluster_commands(command, f"{prefix}{name} ")
        elif any("--context" in parameter.opts for parameter in command.params):
            yield prefix + name


def a_table_job(folder):
    (folder / "rows.csv").write_text("x,y\n" + "".join(f"{row % 17},{row % 5 % 2}\n" for row in range(200)))
    (folder / "new.csv").write_text("x\n1\n15\n")
    data = {
        "name": "table",
        "path": str(folder / "rows.csv"),
        "parameters": {"label": "y"},
        "partition": {"scheme": "IID"},
    }
    return a_job("j", model={"name": "logistic"}, data=data, evaluation={"modes": ["Clients"]}, serve={"replicas": 1})


def test_every_command_works(installed, tmp_path):
    tenant, cluster = installed, installed.cluster
    (tmp_path / "job.yaml").write_text(json.dumps(a_table_job(tmp_path)))
    (tmp_path / "idle.yaml").write_text(json.dumps(a_job("idle", suspend=True, group={"trainer": "own:Own"})))
    (tmp_path / "own.py").write_text("class Own:\n    pass\n")
    applied = cluster.server.kubectl("apply", f"--as={ALICE}", "-n", HOME, "-f", "-", stdin=json.dumps(a_federation()))
    assert applied.returncode == 0, applied.stderr
    here, used = f"-n {HOME}", set()

    def check(name, arguments, words, code=0):
        used.add(name)
        is_page = name in ("open", "federation page")
        output = tenant.page(f"{name} {arguments} {here}") if is_page else tenant(f"{name} {arguments} {here}", code)
        assert words in output
        assert "permission" not in output or name == "doctor" or "permission" in words or is_page, output

    check("validate", "job.yaml", "the cluster was not asked")
    check("check", "job.yaml", "checks passed: manifest, data, training")
    check("submit", "job.yaml", "j created")
    check("submit", "idle.yaml --code", "idle created")
    check("watch", "j", "Complete")
    check("doctor", "", f"ok   rights: you may use all commands in namespace {HOME}")
    check("doctor", "", "No problem was found. Not checked: images, storage, GPUs.")
    check("list", "", "Complete")
    check("list", "-A", REFUSAL.removeprefix("Error: ").strip(), code=1)
    check("describe", "j", "state:    Complete")
    check("rounds", "j", "accuracy")
    check("verify", "j", "their digests are those in the round log")
    check("report", "j --file report.html", "report.html")
    check("model show", "j", "digest: sha256:")
    check("model pull", "j", "digest: sha256:")
    check("predict", "j --inputs new.csv", "")
    wait_until(lambda: not cluster.pods(HOME, "j", "client"), "the end of the clients")
    check("logs", "j --role client", "[pod/j-client-1-0/client, deleted]")
    check("open", "j", "<html")
    check("resume", "idle", "idle patched")
    check("stop", "idle", "idle patched")
    check("delete", "j --yes", "the models are kept in")
    check("model pull", "j --file kept.safetensors", "reading the kept claim")
    check("federation invite", "heart east", "wrote east.invitation")
    check("federation show", "heart", "east")
    check("federation page", "heart", "<html")
    check("init", "study.yaml --federation heart --label y", "no site", code=2)
    (tmp_path / "project.yaml").write_text(json.dumps(PROPOSAL))
    check("federation propose", "heart project.yaml", "analyst is not invited", code=1)
    check("federation remove", "heart east", "removed east")
    check("federation rotate", "heart", "has a new key")
    assert used == set(cluster_commands(root.cli)), "add each new command to this test"


def test_the_python_api_works(installed, tmp_path):
    where = {"kubeconfig": installed.kubeconfig}
    run = fedjob.Job.from_dict(a_table_job(tmp_path) | {"metadata": {"name": "p"}}).submit(**where).wait()
    assert run.name in [each.name for each in fedjob.list_runs(**where)]
    assert run.model().digest == run.verify().digest == run.rounds()[-1]["digest"]
    assert (run.describe().state, bool(run.timeline()), bool(run.report())) == ("Complete", True, True)
    assert len(run.predict(tmp_path / "new.csv")) == 2
    wait_until(lambda: not installed.cluster.pods(HOME, "p", "client"), "the end of the clients")
    assert "[pod/p-client-0-0/client, deleted]" in run.logs()
    run.stop()
    assert len(run.resume().delete()) == 1
    with pytest.raises(fedjob.ClusterError, match="in the whole cluster; ask your cluster's administrator"):
        fedjob.list_runs(all_namespaces=True, **where)

    installed.cluster.api.create("federations", HOME, a_federation("lung"))
    federation = fedjob.Federation("lung", **where)
    assert [file.name for file in federation.invite("east", out=tmp_path)] == ["east.invitation"]
    federation.remove("north")
    federation.rotate()
    assert (len(federation.sites()), len(federation.catalogue())) == (2, 0)


def test_a_prediction_waits_for_the_model_server(installed, tmp_path, monkeypatch):
    document = a_table_job(tmp_path) | {"metadata": {"name": "w"}}
    document["spec"]["suspend"] = True
    run = fedjob.Job.from_dict(document).submit(kubeconfig=installed.kubeconfig)
    inputs = tmp_path / "new.csv"
    with pytest.raises(fedjob.ClusterError, match="servers start when it is complete"):
        run.predict(inputs)

    def scale(replicas):
        change = json.dumps({"spec": {"serve": {"replicas": replicas}}})
        done = installed.cluster.server.kubectl("patch", "federatedjob", "w", "-n", HOME, "--type=merge", "-p", change)
        assert done.returncode == 0, done.stderr

    scale(0)
    run.resume().wait()
    scale(1)
    assert len(run.predict(inputs)) == 2

    monkeypatch.setattr(ClusterJob, "ready_pods", lambda *_: [])
    monkeypatch.setattr("fedjob._cluster.job.START_SECONDS", 0)
    with pytest.raises(fedjob.ClusterError, match="no server that is ready after 0 s"):
        run.predict(inputs)
