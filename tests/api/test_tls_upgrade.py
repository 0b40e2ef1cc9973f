"""Jobs with TLS under the operator of release 0.2.0, which issues Ed25519 certificates, and under today's."""

import os
from functools import partial

import pytest
from cryptography import x509

from fedjob_protocol._privacy.credentials import TLS_AUTHORITY_VARIABLE
from tests.api.test_operator_warm_start import begun_with
from tests.api.test_restore import CLAIMS, continuing, remove
from tests.api.test_tls import OUTSIDE, TLS, digest, is_ready, join
from tests.released.releases import Release
from tests.support.cluster.jobs import a_job, a_steered_job, hold, release
from tests.support.cluster.operators import OperatorProcess
from tests.support.repository import ROOT
from tests.support.waiting import wait_until

OLD = Release("0.2.0")
ED25519, ECDSA = x509.SignatureAlgorithmOID.ED25519, x509.SignatureAlgorithmOID.ECDSA_WITH_SHA256


@pytest.fixture
def versions(cluster, namespace, tmp_path):
    """The old operator and today's, with one key. Neither is started."""
    operator = partial(OperatorProcess, cluster.access, namespace, namespaces=[namespace])
    old = operator(tmp_path / "old/operator", variables={"PYTHONPATH": OLD.python_path()})
    new = operator(tmp_path / "new/operator")
    yield old, new
    old.stop()
    new.stop()
    cluster.clear(namespace)


def with_old_programs(name, folder):
    job, path = a_steered_job(name, folder, privacy=TLS), f"{OLD.python_path()}{os.pathsep}{ROOT}"
    variables = job["spec"]["clientGroups"][0]["template"]["spec"]["containers"][0]["env"]
    variable = next(item for item in variables if item["name"] == "PYTHONPATH")
    variable["value"] = path
    job["spec"]["aggregator"] = {"template": {"spec": {"containers": [{"name": "aggregator", "env": [variable]}]}}}
    return job


def aggregator(cluster, namespace, name):
    return wait_until(lambda: next(filter(is_ready, cluster.pods(namespace, name, "aggregator")), None), "aggregator")


def algorithm(cluster, namespace, name):
    authority = cluster.credentials(aggregator(cluster, namespace, name))[TLS_AUTHORITY_VARIABLE]
    return x509.load_pem_x509_certificate(authority.encode()).signature_algorithm_oid


def test_running_jobs_keep_their_certificates_and_new_ones_get_p256(cluster, namespace, versions, folder, tmp_path):
    (old, new), job = versions, with_old_programs("j", folder)
    hold(folder, 2)
    old.start()
    cluster.submit(namespace, job)
    cluster.until_committed(namespace, "j", 1)
    (claim,) = cluster.api.list(CLAIMS, namespace)
    cluster.submit(namespace, a_job("open", clientGroups=OUTSIDE, privacy=TLS))
    before, door = (aggregator(cluster, namespace, name) for name in ("j", "open"))
    old.stop()

    # The new operator has to issue certificates that the remaining pods accept.
    for secret in cluster.api.list("secrets", namespace, labelSelector="fedjob.dev/job=j"):
        cluster.api.delete("secrets", namespace, secret["metadata"]["name"])
    cluster.api.delete("pods", namespace, cluster.pod_names(namespace, "j", "client")[0], gracePeriodSeconds=0)
    with join(cluster, namespace, "open", door, tmp_path):
        new.start()
        assert digest(cluster, namespace, "open")
    release(folder, 2)
    assert digest(cluster, namespace, "j")
    assert aggregator(cluster, namespace, "j")["metadata"]["uid"] == before["metadata"]["uid"]
    assert algorithm(cluster, namespace, "j") == ED25519

    cluster.submit(namespace, a_job("warm", clients=1, rounds=1, privacy=TLS, model=begun_with("open")))
    assert digest(cluster, namespace, "warm")
    assert algorithm(cluster, namespace, "warm") == ECDSA

    for name in ("open", "warm"):
        cluster.delete(namespace, name)
    remove(cluster, namespace, "j")
    cluster.submit(namespace, continuing(job, "longer", claim["metadata"]["name"], rounds=4))
    assert digest(cluster, namespace, "longer")
    assert cluster.status(namespace, "longer")["volume"]["round"] == 3
    assert algorithm(cluster, namespace, "longer") == ECDSA


def test_a_job_with_p256_survives_a_rollback(cluster, namespace, versions, folder):
    old, new = versions
    hold(folder, 2)
    new.start()
    cluster.submit(namespace, with_old_programs("j", folder))
    cluster.until_committed(namespace, "j", 1)
    assert algorithm(cluster, namespace, "j") == ECDSA
    new.stop()
    old.start()
    release(folder, 2)
    assert digest(cluster, namespace, "j")
    assert algorithm(cluster, namespace, "j") == ED25519
