"""A sharded script on two pods of a site gives the model of a local run, whichever pod is lost."""

import sys

import pytest

from tests.integration.federation.jobs import training
from tests.integration.federation.pods.jobs import FAKE_GPU
from tests.support.own_code import write_files
from tests.support.pod_sites import PodConsortium
from tests.support.runs import Folder, fedjob, manifest, write_manifest
from tests.support.sharded_job import GROUP, SPEC, held_script
from tests.support.site_cluster import has_own_mounts
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.slow, pytest.mark.skipif(sys.platform != "linux", reason="needs namespaces of mounts")]


def local_digest(folder):
    write_files(folder, {"train.py": held_script()})
    document = manifest("local", **SPEC, clientGroups=[GROUP | {"name": "lab", "replicas": 1}])
    done = fedjob("run", write_manifest(folder, document), "--dir", folder / "run", cwd=folder)
    assert done.returncode == 0, done.stdout + done.stderr
    return Folder(folder / "run").status().model.digest


def test_a_client_of_two_pods_keeps_its_digest_when_either_is_lost(tmp_path):
    if not has_own_mounts(tmp_path):
        pytest.skip("this machine allows no namespaces of mounts")
    holds = {number: tmp_path / f"hold-{number}" for number in (2, 3)}
    for hold in holds.values():
        hold.touch()
    container = {"env": [{"name": "HOLDS", "value": f"/.{tmp_path}"}]}  # a path in /tmp would become the pod's own
    pods = {"maxGpus": 2, "maxNodes": 2, "template": {"spec": {"containers": [container]}}}
    document = training("sharded", secure=False, data={"name": "patients"}, **SPEC)
    document["spec"]["clientGroups"][0] |= GROUP | FAKE_GPU

    with PodConsortium(tmp_path / "heart") as heart:
        write_files(heart.home, {"train.py": held_script()})
        heart.add_sites({"north": pods}, confirming=["--without-secure-aggregation"])
        cluster = heart.clusters["north"]
        cluster.gpus = 2
        run = heart.approved(document)

        def await_hold(number):
            def are_held():
                assert run.is_alive, run.output
                last_pods = cluster.trainers()[-2:]
                return sum(f"held in round {number}" in pod.log("trainer") for pod in last_pods) == 2

            wait_until(are_held, lambda: f"both pods in round {number}\n{run.output}{heart.logs()}", 180)

        await_hold(2)
        cluster.kill_pod(1)
        holds[2].unlink()
        await_hold(3)
        cluster.evict_pod(0)
        holds[3].unlink()
        digest = heart.complete(run)

        assert {record.attempt for record in run.folder.rounds()} == {1}
        assert (len(cluster.trainers()), cluster.most_gpus) == (6, 2)
        heart.assert_nothing_is_left()
    assert digest == local_digest(tmp_path / "local")
