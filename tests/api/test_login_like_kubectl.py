"""kubectl, the commands and the operator reach the same server as the same user, or none of them does."""

import asyncio
import json
import os
import selectors
import shutil
import subprocess
from contextlib import nullcontext
from pathlib import Path

import pytest
import yaml

from fedjob import ClusterError
from fedjob._cluster.client import Cluster
from fedjob_operator._adapters.kube import client
from fedjob_operator._adapters.kube.documents import PODS
from fedjob_protocol._kubernetes import retries
from fedjob_protocol._kubernetes.errors import ApiError, LoginError
from tests.support.cluster.apiserver import ASSETS_VARIABLE
from tests.support.logins import LOOPBACK, UNEXEMPT, Certificate, encoded, id_token, isolated_logins

REFUSED = None
VALID, RENEWED = id_token(4_000_000_000), id_token(4_000_000_001)
LOGIN, ESCAPED = "ann:p@s/s:%", "ann:p%40s%2Fs%3A%25@"


def arrives(server="lab", **changes):
    usual = {"namespace": "default", "token": server, "certificate": "", "acts_as": [], "proxy": ""}
    return {"server": server, **usual, **changes}


def before_lab(content):
    return lambda s: s.use(s.write("first", content), s.config())


def saved_as(convert):
    return lambda s: Path(s.config()).write_bytes(convert(s.document()))


def lab_context(**fields):
    return {"contexts": [{"name": "lab", "context": {"cluster": "lab", "user": "lab", **fields}}]}


def same_names(s):
    other = s.document(server=s.server("clinic"), namespace="ward", user={"token": "clinic", "as": "boss"})
    s.use(s.config(), s.write("other", other))


def paths_in_two_folders(s):
    ann = Certificate("ann", s.root, [])
    for name, text in {"lab/ca": s.root.pem, "me/crt": ann.pem, "me/key": ann.key, "me/token": "filed\n"}.items():
        s.write(name, text)
    entry = {"client-certificate": "crt", "client-key": "../me/key", "tokenFile": "token"}
    s.write("me/config", {"users": [{"name": "lab", "user": entry}]})
    s.use("me/config", s.config(certificate_authority="ca", certificate_authority_data=None))


def linked(s):
    s.write("token", "beside-link")
    s.write("lab/token", "beside-target")
    Path("link").symlink_to(s.config(user={"tokenFile": "token"}))
    s.use("link")


def user(fields):
    return lambda s: s.config(user=fields)


def certified(s, **fields):
    ann = Certificate("ann", s.root, [])
    s.config(user={"client-certificate-data": encoded(ann.pem), "client-key-data": encoded(ann.key), **fields})


def plugin(status=None, **settings):
    return lambda s: s.config(user=s.plugin(status or {"token": "lab"}, **settings))


def cluster_info(s):
    extension = {"name": "client.authentication.k8s.io/exec", "extension": {"audience": "lab", "level": 2}}
    s.config(
        user=s.plugin({"token": "lab"}, provideClusterInfo=True), extensions=[extension], tls_server_name="localhost"
    )


def chain(trusted, *, lacks="", days=1):
    def arrange(s):
        top = Certificate("top", lacks=lacks)
        middle = Certificate("middle", top, lacks=lacks)
        leaf = Certificate("leaf", middle, [LOOPBACK], lacks=lacks, days=days)
        bundle = trusted.format(top=top.pem, middle=middle.pem, leaf=leaf.pem, other=s.root.pem)
        s.config(server=s.server("lab", leaf, middle), certificate_authority_data=encoded(bundle))

    return arrange


def named(s, hosts=("api.test",), **cluster):
    s.config(server=s.server("lab", Certificate("api.test", s.root, [*hosts])), **cluster)


def system_trusts_root(s, authority):
    s.export(SSL_CERT_FILE=s.write("system.pem", s.root.pem))
    s.config(certificate_authority_data=authority)


def proxy_url(before, at="https://localhost"):
    def arrange(s):
        s.revoked.add("ann:wrong")
        s.config(server=s.server(at=at), proxy_url=s.proxy(before))
        s.export(NO_PROXY="*", HTTPS_PROXY=s.proxy(name="other"))

    return arrange


def environment(at=f"https://{UNEXEMPT}", **variables):
    def arrange(s):
        s.config(server=s.server(at=at))
        values = {"port": s.ports[-1], "gate": s.proxy(""), "other": s.proxy("", "other")}
        s.export(**{name: text.format(**values) for name, text in variables.items()})

    return arrange


def exempt(entries):
    return environment(HTTPS_PROXY="{gate}", NO_PROXY=entries)


PROXIED = arrives(proxy=f"gate @{UNEXEMPT}")
CASES = {
    # Files
    "the first current context": (lambda s: s.use(s.config(), s.config("clinic")), arrives()),
    "an empty current context": (before_lab({"current-context": "", "users": None}), arrives()),
    "only a current context": (
        lambda s: s.use(s.write("first", "current-context: lab"), s.config("clinic"), s.config()),
        arrives(),
    ),
    "the first entry of a name, whole": (same_names, arrives()),
    "an empty file": (before_lab(""), arrives()),
    "only a comment": (before_lab("# later\n"), arrives()),
    "gaps and repeats": (lambda s: s.use("", "absent", os.devnull, s.config(), "lab/config", ""), arrives()),
    "a tilde": (lambda s: (s.config("clinic"), s.use("~/clinic/config", s.config())), arrives()),
    "a broken file": (before_lab("users: ["), REFUSED),
    "a folder": (lambda s: s.use(".", s.config()), REFUSED),
    "the home folder": (lambda s: (s.write(".kube/config", s.document()), s.use()), arrives()),
    "not the home folder": (lambda s: (s.write(".kube/config", s.document()), s.use("absent")), REFUSED),
    "a named file": (lambda s: {"kubeconfig": (s.config(), s.config("clinic"))[0]}, arrives()),
    "a missing named file": (lambda s: {"kubeconfig": s.config() + "s"}, REFUSED),
    "a date as a name": (
        saved_as(lambda it: yaml.dump(it).replace(": lab", ": 2026-01-31").encode()),
        arrives(token="2026-01-31"),
    ),
    "relative paths": (paths_in_two_folders, arrives(token="filed", certificate="ann")),
    "a link": (linked, arrives(token="beside-link")),
    # Contexts
    "a named context": (lambda s: s.use(s.config("clinic"), s.config()) or {"context": "lab"}, arrives()),
    "an unknown context": (before_lab({"current-context": "gone"}), REFUSED),
    "no current context": (saved_as(lambda it: json.dumps(it | {"current-context": ""}).encode()), REFUSED),
    "an unknown cluster": (before_lab(lab_context(cluster="gone")), REFUSED),
    "an unknown user": (before_lab(lab_context(user="gone")), REFUSED),
    "the context's namespace": (before_lab(lab_context(namespace="ward")), arrives(namespace="ward")),
    "a named namespace": (lambda s: s.config(namespace="ward") and {"namespace": "icu"}, arrives(namespace="icu")),
    "a server with a path": (lambda s: s.config(server=s.server() + "/k8s/c1/"), arrives("lab/k8s/c1", token="lab")),
    "no scheme": (lambda s: s.config(server=s.server(at=LOOPBACK), user={}), arrives(token="")),
    # Users
    "a token file before a token": (
        lambda s: s.config(user={"token": "old", "tokenFile": s.write("token", " lab\r\n")}),
        arrives(),
    ),
    "a token for a missing file": (user({"token": "lab", "tokenFile": "absent"}), arrives()),
    "a missing token file": (user({"tokenFile": "absent"}), REFUSED),
    "a token with a line break": (user({"token": "l\nab"}), REFUSED),
    "no token without TLS": (environment(f"http://{UNEXEMPT}"), arrives(token="")),
    "a password": (user({"username": "ann", "password": "x"}), arrives(token=f"Basic {encoded('ann:x')}")),
    "a certificate": (certified, arrives(token="", certificate="ann")),
    "a certificate without a key": (lambda s: certified(s, **{"client-key-data": ""}), REFUSED),
    "impersonation": (
        user(
            {"token": "lab", "as": "Zoë", "as-uid": "7", "as-groups": ["a", "b"], "as-user-extra": {"x/y": ["1", "2"]}}
        ),
        arrives(acts_as=["extra-x/y=1", "extra-x/y=2", "group=a", "group=b", "uid=7", "user=Zoë"]),
    ),
    "OIDC": (lambda s: s.config(user=s.oidc(VALID, RENEWED)), arrives(token=VALID)),
    "OIDC, expired": (lambda s: s.config(user=s.oidc(id_token(1), RENEWED)), arrives(token=RENEWED)),
    "OIDC, an unknown issuer": (lambda s: s.config(user=s.oidc(id_token(1), RENEWED, is_trusted=False)), REFUSED),
    "an unknown provider": (user({"auth-provider": {"name": "other"}}), REFUSED),
    # Plugins
    "a plugin": (plugin(), arrives()),
    "its arguments, variables and folder": (
        plugin(
            args=["a b", ""], env=[{"name": "SITE", "value": "c"}], before='test "$1 $# $SITE" = "a b 2 c" -a -d lab'
        ),
        arrives(),
    ),
    "its cluster": (cluster_info, arrives()),
    "its certificate and token": (lambda s: plugin(s.issued("bob") | {"token": "lab"})(s), arrives(certificate="bob")),
    "a token before a plugin": (lambda s: s.config(user=s.plugin({"token": "x"}) | {"token": "lab"}), arrives()),
    "a certificate before a plugin": (
        lambda s: certified(s, **s.plugin({"token": "x"})),
        arrives(token="", certificate="ann"),
    ),
    "a failing plugin": (plugin(before="exit 3"), REFUSED),
    "a missing plugin": (plugin(command="./absent"), REFUSED),
    "a plugin without credentials": (plugin({"token": ""}), REFUSED),
    "a plugin of another version": (plugin(apiVersion="client.authentication.k8s.io/v1beta1"), REFUSED),
    # Authorities
    "a root": (chain("{top}"), arrives()),
    "an intermediate": (chain("{middle}"), arrives()),
    "the server's own certificate": (chain("{leaf}"), arrives()),
    "no key usage": (chain("{top}", lacks="usage"), arrives()),
    "no key identifiers": (chain("{top}", lacks="identifiers"), arrives()),
    "a bundle with comments": (chain("# Zürich\n{other}\n{top}"), arrives()),
    "another authority": (chain("{other}"), REFUSED),
    "no PEM": (chain("text"), REFUSED),
    "an expired certificate": (chain("{top}", days=-1), REFUSED),
    "another name": (named, REFUSED),
    "tls-server-name": (lambda s: named(s, tls_server_name="api.test"), arrives()),
    "only a common name": (lambda s: named(s, (), tls_server_name="api.test"), REFUSED),
    "the system's authorities": (lambda s: system_trusts_root(s, None), arrives()),
    "not the system's authorities": (lambda s: system_trusts_root(s, encoded(Certificate("x").pem)), REFUSED),
    "no authority": (lambda s: s.config(certificate_authority_data=None), REFUSED),
    "insecure": (lambda s: named(s, certificate_authority_data=None, insecure_skip_tls_verify=True), arrives()),
    "insecure as text": (
        lambda s: named(s, certificate_authority_data=None, insecure_skip_tls_verify="false"),
        REFUSED,
    ),
    # Proxies
    "proxy-url, plain HTTP": (
        proxy_url(f"http://{ESCAPED}", "http://localhost"),
        arrives(token="", proxy=f"gate {LOGIN}@localhost"),
    ),
    "proxy-url, an accent": (proxy_url("http://ann:%C3%A9@"), arrives(proxy="gate ann:é@localhost")),
    "proxy-url, socks4": (proxy_url("socks4://"), REFUSED),
    "upper case first": (environment(HTTPS_PROXY="{gate}", https_proxy="{other}"), PROXIED),
    "lower case": (environment(HTTPS_PROXY="", https_proxy="http://{gate}/"), PROXIED),
    "HTTPS_PROXY with a login": (
        environment(HTTPS_PROXY=ESCAPED + "{gate}"),
        arrives(proxy=f"gate {LOGIN}@{UNEXEMPT}"),
    ),
    "HTTPS_PROXY with socks5": (environment(HTTPS_PROXY="socks5://{gate}"), PROXIED),
    "HTTP_PROXY": (
        environment(f"http://{UNEXEMPT}", HTTP_PROXY="{gate}", HTTPS_PROXY="{other}"),
        PROXIED | {"token": ""},
    ),
    "other variables": (environment(HTTP_PROXY="http://{gate}", ALL_PROXY="http://{gate}"), arrives()),
    "loopback": (environment(f"https://{LOOPBACK}", HTTPS_PROXY="http://{gate}"), arrives()),
    "localhost": (environment("https://localhost", HTTPS_PROXY="http://{gate}"), arrives()),
    "NO_PROXY, all": (exempt("a.test, *"), arrives()),
    "NO_PROXY, an address": (exempt(UNEXEMPT), arrives()),
    "NO_PROXY, a network": (exempt("::/0,0.0.0.9/8"), arrives()),
    "NO_PROXY, the port": (exempt(UNEXEMPT + ":{port}"), arrives()),
    "NO_PROXY, others": (exempt(f"{UNEXEMPT}:1,,10.0.0.0/8"), PROXIED),
}
for scheme in ("http", "https", "socks5"):
    CASES[f"{scheme} proxy"] = proxy_url(f"{scheme}://"), arrives(proxy="gate @localhost")
    CASES[f"{scheme} proxy, login"] = proxy_url(f"{scheme}://{ESCAPED}"), arrives(proxy=f"gate {LOGIN}@localhost")
    CASES[f"{scheme} proxy, wrong login"] = proxy_url(f"{scheme}://ann:wrong@"), REFUSED
for scheme in ("http", "socks5"):
    CASES[f"{scheme} proxy, tls-server-name"] = (
        lambda s, scheme=scheme: named(s, tls_server_name="api.test", proxy_url=s.proxy(f"{scheme}://")),
        arrives(proxy=f"gate @{LOOPBACK}"),
    )
    CASES[f"{scheme} proxy, another name"] = (
        lambda s, scheme=scheme: named(s, proxy_url=s.proxy(f"{scheme}://")),
        REFUSED,
    )


@pytest.fixture(scope="module")
def kubectl():
    found = shutil.which("kubectl", path=os.environ.get(ASSETS_VARIABLE)) or shutil.which("kubectl")
    if found is None:
        pytest.fail("kubectl is not installed")
    return Path(found).absolute()


async def list_as_operator(options, namespace):
    login = await client.log_in(options.get("kubeconfig"), options.get("context"))
    api = client.KubeClient(login)
    try:
        await api.list(PODS, namespace)
    finally:
        await api.close()


def run_until_closed(work):
    """Run a coroutine, and then its loop until all connections are closed.

    aiohttp does not wait for the TLS shutdown of a connection that it has dropped, such as after a proxy's refusal.
    """
    selector = selectors.DefaultSelector()

    async def closed(own_sockets):
        async with asyncio.timeout(120):
            while len(selector.get_map()) > own_sockets:  # noqa: ASYNC110 - a selector has no event for this
                await asyncio.sleep(0.01)

    with asyncio.Runner(loop_factory=lambda: asyncio.SelectorEventLoop(selector)) as runner:
        own_sockets = len(selector.get_map())
        try:
            runner.run(work)
        finally:
            runner.run(closed(own_sockets))


@pytest.mark.filterwarnings("ignore::urllib3.exceptions.InsecureRequestWarning")  # for insecure-skip-tls-verify
@pytest.mark.parametrize(("arrange", "expected"), CASES.values(), ids=list(CASES))
def test_all_reach_the_same_server_as_the_same_user(kubectl, arrange, expected, tmp_path, monkeypatch, request):
    monkeypatch.setattr(retries, "_retry_after", lambda _: client.DEADLINE_SECONDS)  # no second try
    with isolated_logins(tmp_path) as scene:
        options = found if isinstance(found := arrange(scene), dict) else {}
        wanted, files = [expected] if expected else [], {file: file.read_bytes() for file in tmp_path.glob("*/config")}

        def outcome():
            for file, content in files.items():  # renewed tokens are stored
                file.write_bytes(content)
            arrivals, scene.arrivals = scene.arrivals, []
            return arrivals, len(scene.plugin_calls())

        command = [kubectl, "get", "pods", *(f"--{name}={value}" for name, value in options.items())]
        done = subprocess.run(command, input="", capture_output=True, text=True, timeout=120, check=False)
        arrivals, calls = outcome()
        assert [each for each in arrivals if each["server"] != "fallback"] == wanted, done.stderr
        with nullcontext() if expected else pytest.raises(ClusterError):
            Cluster(**options).pods("")
        assert outcome() == (wanted, min(calls, 1))
        if "socks5" in request.node.name:  # only commands support it
            return
        with nullcontext() if expected else pytest.raises((LoginError, ApiError)):
            run_until_closed(list_as_operator(options, (expected or arrives())["namespace"]))
        assert outcome() == (wanted, min(calls, 1))
