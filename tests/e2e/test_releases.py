"""Installing and removing the chart while jobs run."""

import uuid

from tests.e2e.conftest import make_namespace
from tests.e2e.installation import Installation
from tests.e2e.jobs import JOB_SECONDS, MANY_ROUNDS, digits, job_selector
from tests.support.kubectl import RESOURCE, Kubectl, committed
from tests.support.waiting import WAIT_SECONDS, wait_until


def test_jobs_can_be_deleted_after_the_release_is_gone(kubectl, installation):
    kubectl.apply(digits("orphan", rounds=MANY_ROUNDS, clients=1))
    kubectl.wait_for_job("orphan", lambda status: committed(status) >= 1, "a first round", JOB_SECONDS)
    installation.uninstall()
    try:
        kubectl("delete", RESOURCE, "orphan")
        for kind in ("pods", "services", "secrets", "networkpolicies", "persistentvolumeclaims"):
            wait_until(lambda kind=kind: not kubectl.names(kind, job_selector("orphan")), f"the end of its {kind}")
    finally:
        installation.install()


def test_a_namespace_that_holds_the_operator_and_a_running_job_can_be_deleted(installation):
    installation.uninstall()
    own = Kubectl(f"e2e-own-{uuid.uuid4().hex[:8]}")
    make_namespace(own)
    there = Installation(images=installation.images, namespace=own.namespace)
    try:
        there.install()
        own.apply(digits("inside", rounds=MANY_ROUNDS, clients=1))
        own.wait_for_job("inside", lambda status: committed(status) >= 1, "a first round", JOB_SECONDS)
        own("delete", "namespace", own.namespace, f"--timeout={WAIT_SECONDS:g}s", seconds=WAIT_SECONDS + 5)
    finally:
        there.remove_leftovers()
        installation.install()


def test_the_charts_own_test_runs_a_job(installation):
    installation.test()
