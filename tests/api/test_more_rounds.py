"""A finished job on a real API server goes on after `kubectl apply`, `fedjob submit` or `fedjob resume`."""

import json

from tests.api.test_results import create_claim
from tests.support.cluster.jobs import a_job
from tests.support.momentum import with_momentum
from tests.support.runs import manifest, write_manifest


def until_complete(cluster, namespace, name, rounds):
    def is_complete(status):
        return status.get("phase") == "Complete" and status["rounds"]["committed"] == rounds and status

    return cluster.until(namespace, name, is_complete, f"the end after round {rounds}")


def test_applying_more_rounds_gives_the_model_of_a_longer_job_in_a_new_folder(cluster, home):
    def apply(name, rounds, **spec):
        job = a_job(name, clients=1, rounds=rounds, strategy={"name": "FedAdam"}, **spec)
        done = cluster.server.kubectl("apply", "-n", home, "-f", "-", stdin=json.dumps(job))
        assert done.returncode == 0, done.stderr

    volume = create_claim(cluster, home)
    apply("whole", 4)
    apply("halves", 2, results={"claimName": "out"})
    first = until_complete(cluster, home, "halves", 2)
    apply("halves", 4, results={"claimName": "out"})
    second = until_complete(cluster, home, "halves", 4)
    assert second["model"] == until_complete(cluster, home, "whole", 4)["model"]
    assert "warnings" not in second
    indexes = [json.loads((volume / end["results"]["path"] / "results.json").read_text()) for end in (first, second)]
    assert [index["round"] for index in indexes] == [2, 4]


def test_a_script_keeps_its_state_through_a_failure_new_code_and_more_rounds(cluster, home, call, tmp_path):
    def submit(name, rounds, code=0):
        file = write_manifest(tmp_path, manifest(name, rounds=rounds, **spec))
        done = call("submit", file, "--code", "--watch")
        assert done.returncode == code, done.stdout + done.stderr
        return done.stdout + done.stderr

    broken = tmp_path / "broken.txt"
    container = {"name": "client", "env": [{"name": "BROKEN_FILE", "value": str(broken)}]}
    spec = with_momentum(tmp_path, replicas=1, template={"spec": {"containers": [container]}})
    spec["roundPolicy"] = {"maxAttempts": 1}
    submit("whole", 5)
    broken.touch()
    assert "continues after round 2" in submit("parts", 3, code=1)
    failed_at = cluster.status(home, "parts")["completionTime"]
    assert call("resume", "parts").returncode == 0
    assert call("watch", "parts").returncode == 1
    assert cluster.status(home, "parts")["completionTime"] > failed_at

    script = tmp_path / "momentum.py"
    script.write_text(script.read_text().replace("BROKEN_FILE", "REPAIRED"))
    assert "parts patched" in submit("parts", 3)
    assert "--replace" in submit("parts", 3, code=1)
    assert "round 5/5" in submit("parts", 5)
    assert cluster.status(home, "parts")["model"] == cluster.status(home, "whole")["model"]
    script.write_text(script.read_text() + "# another version\n")
    assert "its code has changed" in submit("parts", 6, code=1)
