"""Jobs with `spec.results` on a real API server, whose pods write to a claim or to a real S3 server."""

import json

from fedjob_protocol._numerics.tensors import sha256_of
from tests.stores.conftest import SECRET, Bucket, endpoint  # noqa: F401 - a fixture
from tests.support.cluster.jobs import a_job, a_steered_job, hold, release
from tests.support.cluster.pod import START_DELAY
from tests.support.delivery import MODEL, REPORTS, files_in, listed_files
from tests.support.waiting import wait_until


def create_claim(cluster, namespace):
    """Create the claim `out`, and return its folder on the node."""
    spec = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
    claim = cluster.api.create("persistentvolumeclaims", namespace, {"metadata": {"name": "out"}, "spec": spec})
    return cluster.folder / "node/volumes" / claim["metadata"]["uid"]


def until_message(cluster, namespace, text):
    return cluster.until(namespace, "j", lambda status: text in status.get("message", "") and status, text)


def test_results_reach_a_claim_although_operator_leader_and_writer_are_killed(cluster, namespace, operator):
    volume = create_claim(cluster, namespace)
    results = {"claimName": "out", "path": "runs", "template": {"metadata": {"annotations": {START_DELAY: "2"}}}}
    cluster.submit(namespace, a_job("j", clients=1, results=results, aggregator={"replicas": 3}))
    writer = namespace, "j-results-0-1"
    wait_until(lambda: writer[1] in cluster.pod_names(namespace, "j"), "the writer's pod")
    operator.kill()
    status = cluster.status(namespace, "j")
    cluster.api.delete("pods", namespace, status["aggregator"]["leader"], gracePeriodSeconds=0)
    wait_until(lambda: writer in cluster.programs(), "the writer")
    cluster.crash(writer)
    operator.start()

    status = cluster.until_phase(namespace, "j", "Complete")
    files = listed_files(files_in(volume / status["results"]["path"]))
    assert status["results"]["ordinal"] > 1
    assert files.keys() == REPORTS | MODEL
    assert sha256_of(files["model.safetensors"]) == status["model"]["digest"]
    assert json.loads(files["model.safetensors.json"])["privacy"]["tls"]


def test_a_store_that_refuses_holds_the_job_without_gpus_until_its_secret_is_corrected(
    cluster, home, call, folder, request, tmp_path
):
    address = request.getfixturevalue("endpoint")
    bucket = Bucket(address)

    def use_key(key):
        cluster.api.patch("secrets", home, "store", {"stringData": {"AWS_ACCESS_KEY_ID": key}})

    hold(folder, 1)
    cluster.set_gpus(1)
    request.addfinalizer(lambda: cluster.set_gpus(0))
    results = {"url": bucket.url, "secretName": "store"}
    cluster.submit(
        home, a_steered_job("j", folder, clients=1, rounds=1, group={"gpus": 1, "device": "CPU"}, results=results)
    )
    until_message(cluster, home, 'secret "store" not found')
    variables = {"AWS_ENDPOINT_URL": address, "AWS_METADATA_ENDPOINT": address}
    variables |= {"AWS_ACCESS_KEY_ID": "key-of-reader", "AWS_SECRET_ACCESS_KEY": SECRET}
    cluster.api.create("secrets", home, {"metadata": {"name": "store"}, "stringData": variables})
    status = until_message(cluster, home, "access is denied")
    assert (status["phase"], status["reason"]) == ("Starting", "CannotWriteResults")
    assert cluster.pods(home, "j", "client") == []
    use_key("key-of-writer")

    cluster.until_committed(home, "j", 0)
    use_key("key-of-reader")
    release(folder, 1)
    status = until_message(cluster, home, "access is denied")
    assert (status["phase"], status["rounds"]["committed"]) == ("Running", 1)
    cluster.until(home, "j", lambda status: status["gpus"]["held"] == 0, "the release of the GPU")
    use_key("key-of-writer")

    url = cluster.until_phase(home, "j", "Complete")["results"]["url"]
    files = listed_files(bucket.files(url))
    assert f"results:  {url}\n" in call("describe", "j").stdout
    assert "results.json" in call("logs", "j", "--role", "results").stdout
    call("model", "pull", "j", "--file", "model.safetensors").check_returncode()
    call("report", "j", "--file", "report.html").check_returncode()
    for name in (*MODEL, "report.html"):
        assert files[name] == (tmp_path / name).read_bytes(), name
    assert SECRET not in json.dumps([cluster.job(home, "j"), cluster.events(home)])


def test_a_job_that_continues_a_complete_volume_delivers_without_training(cluster, home):
    cluster.submit(home, a_job("first", clients=1))
    digest = cluster.until_phase(home, "first", "Complete")["model"]["digest"]
    kept = f"first-{cluster.job(home, 'first')['metadata']['uid'][:8]}-aggregator-0"
    cluster.delete(home, "first")
    aggregator = {"storage": {"continueFrom": kept}}
    cluster.submit(home, a_job("j", clients=1, aggregator=aggregator, results={"claimName": "mistyped"}))
    until_message(cluster, home, 'persistentvolumeclaim "mistyped" not found')
    volume = create_claim(cluster, home)
    cluster.change(home, "j", results={"claimName": "out"})
    path = cluster.until_phase(home, "j", "Complete")["results"]["path"]
    assert sha256_of(listed_files(files_in(volume / path))["model.safetensors"]) == digest
