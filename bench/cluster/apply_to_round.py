"""Time from `kubectl apply` to the commit of round 1, for the job of `examples/01-minimal.yaml` with one round.

It needs the installed chart, and works in a namespace of its own.
"""

import argparse
import json
import subprocess
import time
import uuid

import fedjob
from bench import ROOT
from bench.harness.report import Row


def main() -> None:
    """Print the seconds."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--repeats", type=int, default=3, help="number of jobs")
    options = parser.parse_args()
    job = fedjob.Job.from_yaml(ROOT / "examples/01-minimal.yaml").replace(rounds=1)
    namespace = f"bench-{uuid.uuid4().hex[:8]}"

    def kubectl(*arguments: str, text: str = "") -> None:
        command = ["kubectl", "--namespace", namespace, *arguments]
        subprocess.run(command, input=text, text=True, stdout=subprocess.DEVNULL, timeout=600, check=True)

    seconds = []
    kubectl("create", "namespace", namespace)
    try:
        for _ in range(options.repeats):
            began = time.perf_counter()
            kubectl("apply", "--filename=-", text=json.dumps(job.to_dict()))
            kubectl("wait", f"fj/{job.name}", "--for=jsonpath={.status.rounds.committed}=1", "--timeout=5m")
            seconds.append(time.perf_counter() - began)
            kubectl("delete", f"fj/{job.name}", "--cascade=foreground")
    finally:
        kubectl("delete", "namespace", namespace, "--wait=false")
    print(Row(name="from kubectl apply to round 1", unit="s", values=tuple(seconds)).line())
