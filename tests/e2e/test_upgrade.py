"""`helm upgrade` in the middle of jobs: from the last release, and from the last one of protocol 1."""

import json
from functools import partial

import pytest
from safetensors.numpy import load_file

from fedjob_protocol._numerics.tensors import sha256_of
from tests.e2e.installation import Installation, images, load
from tests.e2e.jobs import (
    JOB_SECONDS,
    MANY_ROUNDS,
    digits,
    is_complete,
    job_selector,
    more_rounds,
    suspend,
    uids_of,
)
from tests.released.releases import LAST_OF_FORMAT_1, LATEST
from tests.support.kubectl import RESOURCE, command, committed
from tests.support.runs import FEDJOB, fedjob, manifest, write_manifest

COUNTER = """\
import time
import numpy as np
from fedjob_client import script

model, passes = {"w": np.zeros(1, "float32")}, []
for epoch in script.rounds(model, keep=[passes]):
    time.sleep(0.5)
    passes.append(1)
    model["w"][:] = len(passes)
    epoch.report(num_examples=1)
"""
PLAIN = {"clients": 2, "strategy": {"name": "FedAdam"}, "objective": None}
SPECS = {"plain": PLAIN, "masked": PLAIN | {"clients": 3, "privacy": {"secureAggregation": {}}}}


@pytest.fixture
def released(release, cluster, installation):
    """A release, installed in place of today's chart."""
    tag = release.commit[:8]
    command("make", "images", f"TAG={tag}", cwd=release.checkout(), seconds=1800)
    for image in images(tag).values():
        load(cluster, image)
    installation.uninstall()
    try:
        Installation(images=images(tag), chart=release.checkout() / "charts/fedjob").install()
        yield release.programs() / "fedjob"
    finally:
        installation.install()


def steps_of_doctor(kubectl, folder):
    answer = json.loads(fedjob("doctor", "-n", kubectl.namespace, "-o", "json", cwd=folder).stdout)
    (remedy,) = [check["remedy"] for check in answer if check["check"] == "upgrade"]
    start = f"Job {kubectl.namespace}/"
    return dict(line.strip().removeprefix(start).split(": ", 1) for line in remedy.splitlines() if start in line)


def finish(kubectl, name, more):
    rounds = committed(kubectl.status(name)) + more
    kubectl.patch(RESOURCE, name, {"spec": {"suspend": False, "rounds": rounds}})
    return kubectl.wait_for_job(name, is_complete, "Complete", JOB_SECONDS)


def start_jobs(released, kubectl, tmp_path, **of_counter):
    kubectl.apply(digits("finished", rounds=2, clients=2))
    kubectl.wait_for_job("finished", is_complete, "Complete", JOB_SECONDS)
    for name, spec in SPECS.items():
        kubectl.apply(digits(name, rounds=MANY_ROUNDS, **spec))
    (tmp_path / "counter.py").write_text(COUNTER)
    own = {"model": {"name": "own"}, "evaluation": {"modes": []}} | of_counter
    groups = [{"name": "clients", "replicas": 1, "trainer": "counter.py"}]
    file = write_manifest(tmp_path, manifest("counter", rounds=MANY_ROUNDS, clientGroups=groups, **own))
    command(released, "submit", file, "-n", kubectl.namespace, cwd=tmp_path)
    for name in (*SPECS, "counter"):
        more_rounds(kubectl, name)


def assert_nothing_is_lost(kubectl, installation, tmp_path, finished, counted):
    for name, spec in SPECS.items():
        status = finish(kubectl, name, 3)
        kubectl.apply(digits(f"undisturbed-{name}", rounds=committed(status), **spec))
        assert status["images"]["client"] == installation.images["client"]
        undisturbed = kubectl.wait_for_job(f"undisturbed-{name}", is_complete, "Complete", 4 * JOB_SECONDS)
        assert undisturbed["model"] == status["model"]
    for name in ("finished", "counter"):
        file = tmp_path / f"{name}.safetensors"
        command(FEDJOB, "model", "pull", name, "-n", kubectl.namespace, "--file", file, seconds=JOB_SECONDS)
    assert sha256_of(tmp_path / "finished.safetensors") == finished
    assert load_file(tmp_path / "counter.safetensors")["w"].tolist() == [counted]


@pytest.mark.parametrize("release", [LATEST], ids=str)
@pytest.mark.timeout(2400, func_only=True)
def test_an_upgrade_moves_the_jobs_of_the_last_release(released, kubectl, installation, tmp_path):
    def has_moved(status):
        return status["images"]["client"] == installation.images["client"]

    wait = partial(kubectl.wait_for_job, seconds=JOB_SECONDS)
    start_jobs(released, kubectl, tmp_path)
    finished = kubectl.status("finished")["best"]["digest"]
    steps = steps_of_doctor(kubectl, tmp_path)
    assert steps.keys() == {"masked"}
    assert steps["masked"].startswith("suspend it")
    suspend(kubectl, "masked")

    installation.install()
    installation.kubectl("rollout", "status", "deployment/fedjob-operator")

    for name in ("plain", "counter"):
        wait(name, has_moved, "the new images")
        more_rounds(kubectl, name)
        suspend(kubectl, name)
    counted = committed(finish(kubectl, "counter", 3))
    assert_nothing_is_lost(kubectl, installation, tmp_path, finished, counted)


@pytest.mark.huge
@pytest.mark.parametrize("release", [LAST_OF_FORMAT_1], ids=str)
@pytest.mark.timeout(2400, func_only=True)
def test_an_upgrade_from_protocol_1_holds_jobs_and_loses_none(released, kubectl, installation, tmp_path):
    def upgrade():
        installation.install()
        installation.kubectl("rollout", "status", "deployment/fedjob-operator")

    def is_held(status):
        return status.get("reason") == "OtherRelease"

    def has_moved(status):
        return status["images"]["client"] == installation.images["client"]

    wait = partial(kubectl.wait_for_job, seconds=JOB_SECONDS)
    start_jobs(released, kubectl, tmp_path, clientState={"persistent": False})
    finished = kubectl.status("finished")["best"]["digest"]
    counter_pods = uids_of(kubectl, job_selector("counter"))

    steps = steps_of_doctor(kubectl, tmp_path)
    assert steps.keys() == {"masked", "counter"}
    assert steps["masked"].startswith("suspend it")
    assert steps["counter"].startswith("let it finish")

    # An administrator who has not asked the doctor.
    upgrade()
    wait("plain", has_moved, "the new images")
    more_rounds(kubectl, "plain")
    assert "helm rollback" in wait("counter", is_held, "the hold")["message"]
    masked = wait("masked", lambda status: is_held(status) or has_moved(status), "a move, or a hold under a seal")
    suspend(kubectl, "plain")
    if has_moved(masked):
        more_rounds(kubectl, "masked")
        suspend(kubectl, "masked")

    command("helm", "rollback", installation.release, "-n", installation.namespace, "--wait", seconds=JOB_SECONDS)
    more_rounds(kubectl, "counter")
    assert uids_of(kubectl, job_selector("counter")) == counter_pods
    counted = committed(finish(kubectl, "counter", 6))
    if is_held(masked):
        more_rounds(kubectl, "masked")
        suspend(kubectl, "masked")
    assert steps_of_doctor(kubectl, tmp_path) == {}

    upgrade()
    assert_nothing_is_lost(kubectl, installation, tmp_path, finished, counted)
