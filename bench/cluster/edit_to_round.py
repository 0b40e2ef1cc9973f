"""Time from the edit of a NumPy trainer to the end of round 1 on kind: with submitted code, and with a new image.

It needs the installed chart, and works in a namespace of its own. Each measured job replaces a finished one.
"""

import argparse
import json
import os
import statistics
import subprocess
import sys
import tempfile
import time
import uuid
from pathlib import Path
from typing import Final

from fedjob_protocol._codes.routes import __version__

TRAINER: Final = """
import numpy as np
from fedjob_client.trainer import Update

class Step:
    def init(self, seed):
        return dict(w=np.zeros(10, np.float32))

    def train(self, params, config):
        return Update(params=dict(w=params["w"] + {step}), num_examples=1)

    def evaluate(self, params, config):
        return dict(step=float(params["w"][0]))
"""
MANIFEST: Final = """
apiVersion: fedjob.dev/v1alpha1
kind: FederatedJob
metadata: {name: edit}
spec:
  rounds: 1
  model: {name: step}
  clientGroups: [{name: clients, replicas: 2, trainer: "step:Step"}]
"""


def _run(*command: str | Path) -> str:
    done = subprocess.run(command, capture_output=True, text=True, timeout=600, check=False)
    if done.returncode:
        sys.exit(f"{command[0]} failed: {done.stdout}{done.stderr}")
    return done.stdout


def _measure(folder: Path, namespace: str, step: int, kind_cluster: str | None = None) -> float:
    """Return the seconds for one edit; with the name of the cluster, by way of an image."""
    began, image = time.monotonic(), f"fedjob.invalid/{namespace}:{step}"
    (folder / "step.py").write_text(TRAINER.format(step=step))
    options = ["--namespace", namespace, "--replace", "--watch"]
    if kind_cluster:
        _run("docker", "build", "--tag", image, folder)
        _run("kind", "load", "docker-image", "--name", kind_cluster, image)
        options += ["--no-code", "--image", image]
    _run(sys.executable, "-m", "fedjob", "submit", folder / "job.yaml", *options)
    seconds = time.monotonic() - began
    if kind_cluster:
        _run("docker", "rmi", image)
    status = json.loads(_run("kubectl", "-n", namespace, "get", "fj", "edit", "-o", "json"))["status"]
    if {metric["name"]: metric["value"] for metric in status["metrics"]}["step"] != step:
        sys.exit(f"the job did not run edit {step}: {status['metrics']}")
    return seconds


def main() -> None:
    """Print the times of both ways."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--base", default=f"fedjob.invalid/client:{__version__}", help="the chart's client image")
    parser.add_argument("--cluster", default=os.environ.get("KIND_CLUSTER_NAME", "kind"), help="name of the cluster")
    parser.add_argument("--repeats", type=int, default=3, help="edits for each way")
    parser.add_argument("--pause", type=float, default=5, help="seconds before an edit, for the cluster to become idle")
    given, namespace = parser.parse_args(), f"bench-{uuid.uuid4().hex[:8]}"
    _run("kubectl", "create", "namespace", namespace)
    try:
        with tempfile.TemporaryDirectory() as scratch:
            folder = Path(scratch)
            (folder / "job.yaml").write_text(MANIFEST)
            (folder / "Dockerfile").write_text(f"FROM {given.base}\nCOPY step.py /opt/trainer/\n")
            print(f"first job: {_measure(folder, namespace, 1):.1f} s", flush=True)
            for way, cluster in {"submitted code": None, "new image": given.cluster}.items():
                times = []
                for step in range(2, given.repeats + 2):
                    time.sleep(given.pause)
                    times.append(_measure(folder, namespace, step, cluster))
                print(f"{way}: median {statistics.median(times):.1f} s, {min(times):.1f} to {max(times):.1f} s")
    finally:
        _run("kubectl", "delete", "namespace", namespace, "--wait=false")
