"""Measure an operator with a thousand small jobs at once.

Needs ``KUBEBUILDER_ASSETS`` (etcd, kube-apiserver, kubectl, kube-controller-manager). The operator runs as a process on
one core of its own; this process answers for all pods (`stub_node`).
"""

import argparse
import os
import sys
import tempfile
import time
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Final

import psutil

from bench import ROOT
from bench.cluster.stub_node import StubNode
from bench.harness.machine import Others, describe, require_linux, status_bytes
from bench.harness.report import Check, Row, Section
from tests.support.cluster.apiserver import ASSETS_VARIABLE, BINARIES, ApiServer
from tests.support.cluster.cluster import Cluster
from tests.support.cluster.jobs import a_job
from tests.support.cluster.operators import OperatorProcess, Operators

NAMESPACE: Final = "bench"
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
    parser.add_argument("--rounds", type=int, default=2, help="rounds of each job (default: %(default)s)")
    options = parser.parse_args()
    print(", ".join(f"{name} {value}" for name, value in describe().items()), flush=True)
    others = Others()
    with (
        tempfile.TemporaryDirectory(prefix="fedjob-bench-") as folder,
        _cluster(Path(folder) / "many") as (cluster, operator),
    ):
        operator.process.cpu_affinity([max(os.sched_getaffinity(0))])
        seconds, used = _complete(cluster, operator.process, options.jobs, options.rounds)
        memory = status_bytes(operator.process.pid, "VmHWM") / 2**20
    section = Section(
        name="many-jobs",
        title=f"{options.jobs} jobs of 2 clients and {options.rounds} rounds, at once; the operator has one core",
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


@contextmanager
def _cluster(folder: Path) -> Iterator[tuple[Cluster, OperatorProcess]]:
    """Run an API server, a fake node and an operator."""
    assets = Path(os.environ.get(ASSETS_VARIABLE, "-"))
    missing = [name for name in BINARIES if not (assets / name).is_file()]
    if missing:
        sys.exit(f"bench: {ASSETS_VARIABLE} names no folder with {', '.join(missing)}")
    folder.mkdir()
    with ApiServer.start(folder / "server", assets) as server:
        server.apply(ROOT / "crds")
        server.start_controllers()
        server.create_namespace(NAMESPACE)
        cluster = Cluster(server, folder, node=StubNode)
        operators = Operators(cluster, folder)
        try:
            yield cluster, operators.start()
        finally:
            operators.close()
            cluster.close()


def _complete(cluster: Cluster, operator: psutil.Process, jobs: int, rounds: int) -> tuple[float, float]:
    """Submit the jobs; return the seconds until all are complete, and the operator's processor time."""
    began, before = time.perf_counter(), sum(operator.cpu_times()[:2])
    for number in range(jobs):
        cluster.submit(NAMESPACE, a_job(f"job-{number}", rounds=rounds))
    while (seconds := time.perf_counter() - began) < LIMIT_SECONDS:
        phases = Counter(job.get("status", {}).get("phase") for job in cluster.api.list("federatedjobs", NAMESPACE))
        print(f"{seconds:6.0f} s  {dict(phases)}", flush=True)
        if phases["Complete"] == jobs:
            return time.perf_counter() - began, sum(operator.cpu_times()[:2]) - before
        time.sleep(LOOK_SECONDS)
    sys.exit(f"bench: {jobs - phases['Complete']} jobs are not complete after {seconds:.0f} s")
