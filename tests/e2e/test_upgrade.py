"""`helm upgrade` from the chart and images of a release, in the middle of a job."""

import pytest

from fedjob_protocol._numerics.tensors import sha256_of
from tests.e2e.installation import Installation, images, load
from tests.e2e.jobs import (
    JOB_SECONDS,
    LONG_TRAINING,
    MANY_ROUNDS,
    digits,
    is_complete,
    job_selector,
    more_rounds,
    suspend,
)
from tests.released.releases import RELEASES, SINCE_0_2
from tests.support.kubectl import RESOURCE, command, committed
from tests.support.runs import FEDJOB

OLDER = [pytest.param(release, marks=pytest.mark.huge) for release in RELEASES[:-1]]


@pytest.mark.timeout(2400, func_only=True)
@pytest.mark.parametrize("release", [*OLDER, RELEASES[-1]], ids=str)
def test_an_upgrade_loses_neither_a_running_nor_a_finished_job(release, cluster, kubectl, installation, tmp_path):
    def complete(name):
        return kubectl.wait_for_job(name, is_complete, "Complete", 2 * JOB_SECONDS)["model"]["digest"]

    tag = release.commit[:8]
    command(
        "make",
        "images",
        f"TAG={tag}",
        cwd=release.checkout(),
        seconds=1800,
    )
    for image in images(tag).values():
        load(cluster, image)
    spec = {"clients": 2, "strategy": {"name": "FedAdam"}, "training": LONG_TRAINING}
    if release in SINCE_0_2:  # its pods have certificates and keys of the release
        spec |= {"clients": 3, "privacy": {"secureAggregation": {}}}
    installation.uninstall()
    try:
        Installation(images=images(tag), chart=release.checkout() / "charts/fedjob").install()
        kubectl.apply(digits("finished", rounds=2, clients=2))
        finished = complete("finished")
        kubectl.apply(digits("running", rounds=MANY_ROUNDS, **spec))
        more_rounds(kubectl, "running")
    finally:
        installation.install()
    installation.kubectl("rollout", "status", "deployment/fedjob-operator")
    more_rounds(kubectl, "running")

    # Today's operator now has to start the release's images itself: first beside its running pods, then all.
    kubectl("delete", "pod", "running-client-0-0")
    more_rounds(kubectl, "running")
    status = suspend(kubectl, "running")
    assert status["images"]["client"] == images(tag)["client"]
    rounds = committed(status) + 3
    kubectl.patch(RESOURCE, "running", {"spec": {"suspend": False, "rounds": rounds}})
    kubectl.apply(digits("undisturbed", rounds=rounds, **spec))
    assert complete("running") == complete("undisturbed")

    kubectl("delete", "pods", "-l", job_selector("finished"))
    for number, program in enumerate((FEDJOB, release.programs() / "fedjob")):
        file = tmp_path / f"{number}.safetensors"
        command(program, "model", "pull", "finished", "-n", kubectl.namespace, "--file", file, seconds=JOB_SECONDS)
        assert sha256_of(file) == finished
