"""The pods and Secrets of a job with TLS, and how the operator sees these pods."""

import json
from hashlib import sha256

import pytest

from fedjob_operator._adapters.kube.pod_view import view
from fedjob_operator._build.access import CLIENTS_PER_SECRET, READER_SECRET, pod_secret, token_secret
from fedjob_operator._build.pods import build_pod, server_deployment
from fedjob_protocol._privacy.certificates import Authority
from fedjob_protocol._privacy.credentials import TLS_AUTHORITY_VARIABLE, TLS_POD_VARIABLE
from tests.unit.operator.adapters.kube.pod_documents import ready
from tests.unit.operator.build.test_pods import ALL, CLIENT, SETTINGS, a_job, container_of
from tests.unit.operator.build.test_serving import SERVING

TLS = {"tls": True}


def from_secret(pod, secret):
    references = {item["name"]: item.get("valueFrom", {}).get("secretKeyRef") for item in container_of(pod)["env"]}
    return {name: secret["stringData"][source["key"]] for name, source in references.items() if source}


def schemes(pod):
    return {probe["httpGet"].get("scheme") for name, probe in container_of(pod).items() if name.endswith("Probe")}


@pytest.mark.parametrize("action", ALL, ids=lambda action: action.role)
@pytest.mark.parametrize("privacy", [TLS, {"secureAggregation": {}}], ids=["asked", "implied"])
def test_a_pod_gets_the_authority_and_only_its_own_key(action, privacy):
    job = a_job(privacy=privacy)
    pod, secret = build_pod(job, action, SETTINGS), pod_secret(job, "k", action.role, action.index)
    given = from_secret(pod, secret)
    keys = [value for name, value in secret["stringData"].items() if name.endswith(TLS_POD_VARIABLE)]
    assert len({value.split()[0] for value in keys}) == 5
    hosts = ["mnist-aggregator.lab.svc"] if action.role == "aggregator" else []
    assert [value for value in given.values() if value in keys] == [
        Authority("k").issue(action.role, action.index, hosts)
    ]
    assert given[TLS_AUTHORITY_VARIABLE] == token_secret(job, "k", READER_SECRET)["stringData"]["ca.crt"]
    assert container_of(pod)["command"][1:] == ["--require-tls"]
    assert schemes(pod) == {"HTTPS"}


def test_model_servers_get_no_key_and_stay_plain():
    job = a_job(privacy=TLS)
    pod = server_deployment(job, SERVING, SETTINGS)["spec"]["template"]
    given = from_secret(pod, pod_secret(job, "k", "server", 0))
    assert given.keys() & {TLS_AUTHORITY_VARIABLE, TLS_POD_VARIABLE} == {TLS_AUTHORITY_VARIABLE}
    assert schemes(pod) == {None}


@pytest.mark.parametrize("spec", [{}, {"privacy": {"tls": False}}])
def test_other_jobs_have_nothing_of_it(spec):
    job = a_job(**spec)
    documents = [build_pod(job, action, SETTINGS) for action in ALL]
    documents += [pod_secret(job, "k", "client", 0), token_secret(job, "k", READER_SECRET)]
    text = json.dumps(documents).lower()
    assert [word for word in ("tls", "https", "ca.crt") if word in text] == []


def test_the_fullest_secret_stays_below_one_mebibyte():
    job = a_job(group={"replicas": 10_000}, privacy={"secureAggregation": {}}, aggregator={"replicas": 5})
    for index in (0, 9_999):
        secret = pod_secret(job, "k" * 64, "client", index)
        assert len(secret["stringData"]) > 4 * CLIENTS_PER_SECRET
        assert len(json.dumps(secret)) < 1 << 20


def test_a_template_cannot_make_the_operator_call_a_pod_without_tls():
    template = {"metadata": {"labels": {"fedjob.dev/tls": "false"}}}
    built = build_pod(a_job(privacy=TLS, group={"template": template}), CLIENT, SETTINGS)
    document = ready(ip="fd00::7")
    document["metadata"]["labels"] |= built["metadata"]["labels"]
    assert view(document).url == "https://client-1@[fd00::7]:8000"


@pytest.mark.parametrize(("key_id", "is_same"), [("0a1b2c3d", True), ("0a1b2c3d-p256", False)])
def test_a_job_that_release_0_2_0_began_gets_the_certificates_of_that_release(key_id, is_same):
    released = "98cbf0eeb7a343366b4f05a2fa679d99546f7bd1111ce658e32d525ea42e05a2"
    job = a_job(privacy=TLS)
    job = job.model_copy(update={"status": job.status.model_copy(update={"key_id": key_id})})
    given = from_secret(build_pod(job, CLIENT, SETTINGS), pod_secret(job, "k", "client", 1))
    digest = sha256((given[TLS_AUTHORITY_VARIABLE] + given[TLS_POD_VARIABLE]).encode()).hexdigest()
    assert (digest == released) is is_same
    assert given[TLS_AUTHORITY_VARIABLE] == token_secret(job, "k", READER_SECRET)["stringData"]["ca.crt"]
