"""Logins over time, their messages, and the context in answers. tests/api compares the rules with kubectl."""

import asyncio
import json
import pickle
from concurrent.futures import ThreadPoolExecutor
from datetime import timedelta
from pathlib import Path
from unittest.mock import Mock

import aiohttp
import pytest
import yaml
from click.testing import CliRunner

import fedjob
from fedjob._cli.commands.root import cli
from fedjob._cluster.client import Cluster
from fedjob_operator import _service as service
from fedjob_operator._adapters.kube.client import KubeClient, log_in
from fedjob_operator._adapters.kube.documents import PODS
from fedjob_operator._api.types import dump
from fedjob_protocol._kubernetes.errors import LoginError
from fedjob_protocol._kubernetes.kubeconfig import find_login
from fedjob_protocol._kubernetes.session import open_session
from fedjob_protocol._runtime.process import utc_now
from tests.support.builders import a_job
from tests.support.logins import LOOPBACK, id_token, isolated_logins
from tests.support.repository import ROOT

JOB = dump(a_job().committed(0).build())


@pytest.fixture
def scene(tmp_path):
    with isolated_logins(tmp_path) as found:
        found.answers.update(job=JOB, federatedjobs=JOB, events={"items": []}, persistentvolumeclaims={"items": []})
        yield found


@pytest.fixture(params=["command", "operator"])
def connect(request, scene):
    """A function that logs in, and returns a function that sends a request."""
    if request.param == "command":
        cluster = Cluster()
        yield lambda: lambda: cluster.pods("")
        return
    clients = []

    def as_operator():
        clients.append(KubeClient(runner.run(log_in(None, None))))
        return lambda: runner.run(clients[0].list(PODS, "default"))

    with asyncio.Runner() as runner:
        yield as_operator
        runner.run(clients[0].close())


def seen(scene, field):
    return [each[field] for each in scene.arrivals]


def for_four_minutes(status):
    return status | {"expirationTimestamp": (utc_now() + timedelta(minutes=4)).isoformat()}


def five_minutes_later(monkeypatch):
    later = utc_now() + timedelta(minutes=5)
    monkeypatch.setattr("fedjob_protocol._kubernetes.login.utc_now", lambda: later)


def test_a_plugin_runs_once_for_a_command(scene):
    scene.config(user=scene.plugin(for_four_minutes({"token": "short"})))
    assert CliRunner().invoke(cli, ["describe", "job"]).exit_code == 0
    assert len(scene.arrivals) > len(scene.plugin_calls()) == 1


def test_threads_share_one_renewal(scene):
    scene.config(user=scene.plugin({"token": "old"}, {"token": "new"}))
    (cluster := Cluster()).pods("")
    scene.revoked.add("old")
    with ThreadPoolExecutor(4) as threads:
        assert [*threads.map(cluster.pods, "abcd")] == [[]] * 4
    assert len(scene.plugin_calls()) == 2


@pytest.mark.costly
@pytest.mark.parametrize("kind", ["token", "certificate"])
def test_expired_and_refused_credentials_are_renewed(scene, connect, kind, monkeypatch):
    first, *others = ({"token": name} if kind == "token" else scene.issued(name) for name in "abc")
    scene.config(user=scene.plugin(for_four_minutes(first), *others))
    (send := connect())()
    send()
    five_minutes_later(monkeypatch)
    send()
    scene.revoked.add("b")
    send()
    assert seen(scene, kind) == [*"aabbc"]


def test_a_rotated_token_file_is_read_again(scene, connect, monkeypatch):
    scene.config(user={"tokenFile": scene.write("token", "old")})
    (send := connect())()
    scene.write("token", "new")
    five_minutes_later(monkeypatch)
    send()
    assert seen(scene, "token") == ["old", "new"]


def test_a_renewal_stays_in_its_context(scene, connect):
    server = scene.server()
    scene.use(scene.write("first", ""), scene.config(server=server))
    (send := connect())()
    scene.write("first", scene.document("clinic"))
    scene.write("lab/config", scene.document(server=server, user={"token": "new"}))
    scene.revoked.add("lab")
    send()
    assert (seen(scene, "server"), seen(scene, "token")) == (["lab"] * 3, ["lab", "lab", "new"])


def test_a_server_never_gets_the_token_of_its_successor(scene):
    scene.config()
    (cluster := Cluster()).pods("")
    scene.config(server=scene.server("clinic"), user={"token": "clinic"})
    scene.revoked.add("lab")
    with pytest.raises(fedjob.ClusterError, match="log in again"):
        cluster.pods("")
    assert {*seen(scene, "server"), *seen(scene, "token")} == {"lab"}


def test_a_pickled_run_keeps_its_context(scene):
    scene.config()
    stored = pickle.dumps(fedjob.open("job", namespace=None))
    scene.config("clinic")
    assert pickle.loads(stored).context == "lab"


def test_renewed_oidc_tokens_are_stored_for_kubectl(scene):
    file = Path(scene.config(user=scene.oidc(id_token(1), renewed := id_token(4_000_000_000))))
    file.chmod(0o600)
    expected = yaml.safe_load(file.read_bytes())
    scene.revoked.add("first")
    with pytest.raises(fedjob.ClusterError, match="cannot log in with context lab"):
        Cluster().pods("")
    scene.revoked.clear()
    Cluster().pods("")
    expected["users"][0]["user"]["auth-provider"]["config"] |= {"id-token": renewed, "refresh-token": "second"}
    assert yaml.safe_load(file.read_bytes()) == expected
    assert (file.stat().st_mode & 0o777, [*file.parent.iterdir()]) == (0o600, [file])


def test_a_plugins_words_reach_the_user(scene):
    scene.config(user=scene.plugin(before="echo enter code 12 >&2; exit 4", installHint="Ask the admins."))
    with pytest.raises(fedjob.ClusterError, match=r"returned 4\. enter code 12\nAsk the admins"):
        Cluster().pods("")


@pytest.mark.parametrize(
    ("arrange", "problem"),
    [
        (lambda s: s.use(s.write("config", "a: 1\ntoken: hush: x")), "(?s)as YAML.*line 2"),
        (lambda s: s.config(user={"token": "hush", "exec": {}, "client-certificate": "gone"}), "not exist.*gone"),
        (lambda s: Path(s.config()).write_text("token: hush", "utf-16"), "as YAML in UTF-8"),
        (lambda s: s.use(s.write("config", {"users": [{"user": {"token": "hush"}}] * 2})), "is no kubeconfig"),
        (lambda s: s.config(user={"token": "hush\nhush"}), "line break"),
        (lambda s: s.config(user=s.plugin(before="echo hush; exit")), "failed to decode"),
        (lambda s: s.config(proxy_url=s.proxy("http://ann:hush/@")), "%2F"),
        (lambda s: s.config(proxy_url=s.proxy("http://ann:hush@")), "through the proxy.*407"),
    ],
)
def test_errors_name_the_problem_but_no_secret(scene, arrange, problem):
    scene.revoked.add("ann:hush")
    arrange(scene)
    with pytest.raises(fedjob.ClusterError, match=problem) as raised:
        Cluster().pods("")
    assert "hush" not in str(raised.value)


@pytest.mark.parametrize(
    ("host", "exempt", "others"),
    [
        ("api.lab.test", "lab.test .lab.test *.lab.test API.lab.test", "b.test lab.test:80"),
        ("[fd00::1]", "fd00::1 fd00::/8", "fd00::2 [fd00::1]:80 0.0.0.0/0"),
    ],
)
def test_no_proxy_covers_domains_and_networks(scene, host, exempt, others):
    scene.config(server=f"https://{host}")
    for entry in f"{exempt} {others}".split():
        scene.export(HTTPS_PROXY="gate.test", no_proxy=entry)
        proxy = find_login(None, None).proxy
        assert (proxy is None) == (entry in exempt.split()), entry


def test_a_pod_falls_back_to_its_account_and_its_namespace(scene, monkeypatch):
    for name, text in {"token": "account", "ca.crt": scene.root.pem, "namespace": "own"}.items():
        scene.write(name, text)
    monkeypatch.setattr("fedjob_protocol._kubernetes.kubeconfig.SERVICE_ACCOUNT", scene.folder)
    scene.export(KUBERNETES_SERVICE_HOST=LOOPBACK, KUBERNETES_SERVICE_PORT=scene.server("pod").rpartition(":")[2])
    scene.write(".kube/config", "")
    Cluster().pods("")
    scene.config()
    scene.export(POD_NAMESPACE="named")
    Cluster().pods("")
    assert (seen(scene, "token"), seen(scene, "namespace")) == (["account", "lab"], ["own", "named"])


async def test_the_operators_watches_stay_in_its_context(scene, monkeypatch):
    scene.config(server=(server := scene.server()))
    monkeypatch.setattr(service, "Watches", watches := Mock(side_effect=InterruptedError))
    with pytest.raises(InterruptedError):
        await service.serve(service.OperatorSettings())
    scene.config("clinic")
    assert watches.call_args.args[0].server == server


async def test_the_operator_refuses_a_socks_proxy_without_naming_its_password(scene):
    scene.config(proxy_url=scene.proxy("socks5://ann:hush@"))
    with pytest.raises(LoginError, match=r"proxy socks5h://127.*use an HTTP proxy"):
        await log_in(None, None)


async def test_the_operator_follows_no_redirect_to_another_server(scene):
    scene.config()
    scene.answers["moved"] = scene.server("other") + PODS.path("default")
    login = await log_in(None, None)
    async with open_session(login) as session:
        with pytest.raises(aiohttp.ClientError, match="is not the API server"):
            await session.get(f"{login.server}/moved")
    assert scene.arrivals == []


@pytest.mark.parametrize(
    "words",
    [
        ["submit", str(ROOT / "examples/01-minimal.yaml")],
        ["stop", "job"],
        ["resume", "job"],
        ["delete", "job", "--yes"],
    ],
)
def test_a_change_names_the_context_that_it_went_to(scene, words):
    scene.use(scene.config(namespace="ward"), scene.config("clinic"))
    assert "in context lab, namespace ward\n" in CliRunner().invoke(cli, words).output
    assert json.loads(CliRunner().invoke(cli, [*words, "-o", "json"]).stdout)["context"] == "lab"
    assert {*seen(scene, "server")} == {"lab"}


def test_the_question_of_delete_names_the_context(scene):
    scene.config()
    done = CliRunner().invoke(cli, ["delete", "job"], input="n\n")
    assert done.output.startswith("Delete job in context lab, namespace default? [y/N]")
    assert scene.arrivals == []


def test_commands_in_hints_repeat_a_named_context(scene):
    scene.use(scene.config("clinic"), scene.config())
    scene.answers["job"] = JOB | {"status": JOB["status"] | {"phase": "Suspended", "observedGeneration": 1}}
    assert "fedjob resume job --context lab" in CliRunner().invoke(cli, ["describe", "job", "--context", "lab"]).stdout
