"""The pods and Secrets of a job have TLS, and how the operator sees these pods."""

import json
from base64 import b64decode

import pytest
from cryptography import x509

from fedjob_operator._adapters.kube.pod_view import view
from fedjob_operator._build.access import CLIENTS_PER_SECRET, PREDICT_SECRET, READER_SECRET, pod_secret, token_secret
from fedjob_operator._build.pods import build_pod, server_deployment
from fedjob_protocol._privacy.certificates import Authority
from fedjob_protocol._privacy.credentials import TLS_AUTHORITY_VARIABLE, TLS_POD_VARIABLE, holder_of
from tests.unit.operator.adapters.kube.pod_documents import ready
from tests.unit.operator.build.test_pods import ALL, CLIENT, SETTINGS, a_job, container_of
from tests.unit.operator.build.test_serving import SERVING


def from_secret(pod, secret):
    references = {item["name"]: item.get("valueFrom", {}).get("secretKeyRef") for item in container_of(pod)["env"]}
    return {name: secret["stringData"][source["key"]] for name, source in references.items() if source}


def schemes(pod):
    return {probe["httpGet"].get("scheme") for name, probe in container_of(pod).items() if name.endswith("Probe")}


@pytest.mark.parametrize("action", ALL, ids=lambda action: action.role)
@pytest.mark.parametrize("spec", [{}, {"privacy": {"tls": False}}, {"privacy": {"secureAggregation": {}}}])
def test_a_pod_gets_the_authority_and_only_its_own_key(action, spec):
    job = a_job(**spec)
    pod, secret = build_pod(job, action, SETTINGS), pod_secret(job, "k", action.role, action.index)
    given = from_secret(pod, secret)
    keys = [value for name, value in secret["stringData"].items() if name.endswith(TLS_POD_VARIABLE)]
    assert len({value.split()[0] for value in keys}) == 6
    hosts = ["mnist-aggregator.lab.svc"] if action.role == "aggregator" else []
    assert [value for value in given.values() if value in keys] == [
        Authority("k").issue(action.role, action.index, hosts)
    ]
    assert given[TLS_AUTHORITY_VARIABLE] == token_secret(job, "k", READER_SECRET)["stringData"]["ca.crt"]
    assert schemes(pod) == {"HTTPS"}


def test_model_servers_serve_with_tls_and_name_the_secret_of_their_users():
    job = a_job()
    pod = server_deployment(job, SERVING, SETTINGS)["spec"]["template"]
    given = from_secret(pod, pod_secret(job, "k", "server", 0))
    certificate = x509.load_der_x509_certificate(b64decode(given[TLS_POD_VARIABLE].split()[1]))
    names = certificate.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    assert {"mnist-serve", "mnist-serve.lab.svc"} < set(names.get_values_for_type(x509.DNSName))
    assert schemes(pod) == {"HTTPS"}

    secret = token_secret(job, "k", PREDICT_SECRET)
    assert pod["metadata"]["annotations"]["fedjob.dev/reader-secret"] == secret["metadata"]["name"]
    assert secret["stringData"]["ca.crt"] == given[TLS_AUTHORITY_VARIABLE]
    assert holder_of(given["FEDJOB_TOKEN"], secret["stringData"]["token"]) == "predict"


def test_the_fullest_secret_stays_below_one_mebibyte():
    job = a_job(group={"replicas": 10_000}, privacy={"secureAggregation": {}}, aggregator={"replicas": 5})
    for index in (0, 9_999):
        secret = pod_secret(job, "k" * 64, "client", index)
        assert len(secret["stringData"]) > 4 * CLIENTS_PER_SECRET
        assert len(json.dumps(secret)) < 1 << 20


def test_the_operator_calls_a_pod_by_the_name_in_its_certificate():
    document = ready(ip="fd00::7")
    document["metadata"]["labels"] |= build_pod(a_job(), CLIENT, SETTINGS)["metadata"]["labels"]
    assert view(document).url == "https://client-1@[fd00::7]:8000"
