"""Installing, upgrading and removing the chart while jobs run."""

import json
import uuid

from tests.chart.helm import older_chart, spec_of
from tests.e2e.conftest import make_namespace
from tests.e2e.installation import Installation
from tests.e2e.jobs import JOB_SECONDS, digits, is_complete
from tests.support.kubectl import RESOURCE, Kubectl, committed
from tests.support.waiting import WAIT_SECONDS, wait_until


def test_an_upgrade_from_the_previous_chart_leaves_a_running_job_alone(kubectl, installation, tmp_path):
    before = Installation(images=installation.images, chart=older_chart(tmp_path))
    before.install()
    kubectl.apply(digits("upgraded", rounds=40))
    kubectl.wait_for_job("upgraded", lambda status: committed(status) >= 2, "a second round", JOB_SECONDS)
    pods = kubectl.names("pods")
    installation.install()
    definition = json.loads(kubectl("get", "crd", RESOURCE, "-o", "json"))
    assert "ttlSecondsAfterFinished" in spec_of(definition), "the upgrade did not bring the new definition"
    status = kubectl.wait_for_job("upgraded", is_complete, "Complete", JOB_SECONDS)
    assert kubectl.names("pods") <= pods, "the upgrade recreated the job's pods"
    kubectl.apply(digits("straight", rounds=40))
    straight = kubectl.wait_for_job("straight", is_complete, "Complete", JOB_SECONDS)
    assert straight["model"]["digest"] == status["model"]["digest"]


def test_jobs_can_be_deleted_after_the_release_is_gone(kubectl, installation):
    kubectl.apply(digits("orphan", rounds=10_000))
    kubectl.wait_for_job("orphan", lambda status: committed(status) >= 1, "a first round", JOB_SECONDS)
    installation.uninstall()
    try:
        kubectl("delete", RESOURCE, "orphan")
        wait_until(lambda: not kubectl.names("pods"), "the end of its pods")
    finally:
        installation.install()


def test_a_namespace_that_holds_the_operator_and_a_running_job_can_be_deleted(installation):
    installation.uninstall()
    own = Kubectl(f"e2e-own-{uuid.uuid4().hex[:8]}")
    make_namespace(own)
    there = Installation(images=installation.images, namespace=own.namespace)
    try:
        there.install()
        own.apply(digits("inside", rounds=10_000))
        own.wait_for_job("inside", lambda status: committed(status) >= 1, "a first round", JOB_SECONDS)
        own("delete", "namespace", own.namespace, f"--timeout={WAIT_SECONDS:g}s", seconds=WAIT_SECONDS + 5)
    finally:
        there.remove_leftovers()
        installation.install()


def test_the_charts_own_test_runs_a_job(installation):
    installation.test()
