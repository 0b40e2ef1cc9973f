"""Run a job and the commands for clusters. The recording runs this file among the release's own API tests."""

import json
import os
from pathlib import Path

from tests.support.cluster.jobs import a_job


def use_a_cluster(cluster, home, call, folder):
    """Return a complete job as the API server has it, and the JSON of each command."""
    job = a_job("kept", evaluation={"modes": ["Evaluator"]}, objective={"metric": "loss", "mode": "Min"}, suspend=True)
    (folder / "job.yaml").write_text(json.dumps(job))
    outputs = {}

    def ask(*words):
        outputs[words[0]] = json.loads(call(*words, "-n", home, "-o", "json").stdout.splitlines()[-1])

    ask("submit", folder / "job.yaml")
    cluster.until_phase(home, "kept", "Suspended")
    ask("stop", "kept")
    ask("resume", "kept")
    cluster.until_phase(home, "kept", "Complete")
    ask("list")
    ask("doctor")
    ask("delete", "kept", "--yes")
    return {"job": outputs["list"]["items"][0], "outputs": outputs}


def test_record(cluster, home, call, tmp_path):
    recorded = use_a_cluster(cluster, home, call, tmp_path)
    assert recorded["job"]["status"]["phase"] == "Complete"
    Path(os.environ["RECORD_TO"]).write_text(json.dumps(recorded, indent=1) + "\n")
