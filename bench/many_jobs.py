"""Measures an operator with a thousand small jobs at once: ``python bench/many_jobs.py``.

Needs ``KUBEBUILDER_ASSETS`` (etcd, kube-apiserver, kubectl, kube-controller-manager). The operator runs as a process on
one core of its own; this process answers for all pods (`stub_node`).
"""

import argparse
import os
import sys
import tempfile
import time
from collections import Counter
from pathlib import Path
from typing import Final

import psutil
from api_rounds import NAMESPACE, started_cluster
from machine import Others, describe, require_linux, status_bytes
from report import Check, Row, Section
from stub_node import StubNode

from tests.support.cluster.cluster import Cluster
from tests.support.cluster.jobs import a_job

JOBS: Final = 1000
GOAL_SECONDS: Final = 900.0
GOAL_MEBIBYTES: Final = 400.0
LOOK_SECONDS: Final = 5.0
LIMIT_SECONDS: Final = 1800.0


def main() -> None:
    """Measure and print."""
    require_linux()
    parser = argparse.ArgumentParser(description="Measure an operator with many jobs at once; leave the machine idle.")
    parser.add_argument("--jobs", type=int, default=JOBS, help="number of jobs (default: %(default)s)")
    options = parser.parse_args()
    print(", ".join(f"{name} {value}" for name, value in describe().items()), flush=True)
    others = Others()
    with (
        tempfile.TemporaryDirectory(prefix="fedjob-bench-") as folder,
        started_cluster(Path(folder) / "many", node=StubNode) as (cluster, operator, _),
    ):
        operator.process.cpu_affinity([max(os.sched_getaffinity(0))])
        seconds, used = _complete(cluster, operator.process, options.jobs)
        memory = status_bytes(operator.process.pid, "VmHWM") / 2**20
    section = Section(
        name="many-jobs",
        title=f"{options.jobs} jobs of 2 clients and 2 rounds, submitted at once; the operator has one core",
        rows=(Row(name="the operator's processor time", unit="s", values=(used,)),),
        checks=(
            Check(name="all Complete", value=seconds, unit="s", goal=GOAL_SECONDS),
            Check(name="the operator's largest memory", value=memory, unit="MiB", goal=GOAL_MEBIBYTES),
        ),
        seconds=seconds,
        others=others.cores(),
    )
    print(section.text())
    sys.exit(not all(check.is_met for check in section.checks))


def _complete(cluster: Cluster, operator: psutil.Process, jobs: int) -> tuple[float, float]:
    """Submit the jobs; return the seconds until all are complete, and the operator's processor time."""
    began, before = time.perf_counter(), sum(operator.cpu_times()[:2])
    for number in range(jobs):
        cluster.submit(NAMESPACE, a_job(f"job-{number}"))
    while (seconds := time.perf_counter() - began) < LIMIT_SECONDS:
        phases = Counter(job.get("status", {}).get("phase") for job in cluster.api.list("federatedjobs", NAMESPACE))
        print(f"{seconds:6.0f} s  {dict(phases)}", flush=True)
        if phases["Complete"] == jobs:
            return time.perf_counter() - began, sum(operator.cpu_times()[:2]) - before
        time.sleep(LOOK_SECONDS)
    sys.exit(f"bench: {jobs - phases['Complete']} jobs are not complete after {seconds:.0f} s")


if __name__ == "__main__":
    main()
