"""Measure the API server's processor time for a status write, with and without the CEL rules of the CRD.

Needs ``KUBEBUILDER_ASSETS`` (etcd, kube-apiserver, kubectl). One API server has both CRDs, under different API groups,
and their batches of writes alternate. The jobs are accepted, and have a small template in each client group.
"""

import argparse
import json
import os
import sys
import tempfile
import time
from pathlib import Path
from typing import Any, Final

import psutil
import yaml

from bench import ROOT
from bench.harness.machine import Others, describe, require_linux
from bench.harness.report import Check, Row, Section
from fedjob_operator._api.accepted_spec import spec_record
from fedjob_operator._api.resolve import layout
from fedjob_operator._api.status_rounds import MAX_RECENT_ROUNDS
from fedjob_operator._api.types import Document, dump
from fedjob_operator._api.v1alpha1 import GROUP, KIND, PLURAL, VERSION, FederatedJob
from tests.support.cluster.apiserver import ASSETS_VARIABLE, ApiServer

SIZES: Final = (1, 16, 32, 64)
"""Numbers of client groups."""
BARE_GROUP: Final = f"bare.{GROUP}"
"""API group of the CRD without rules."""
BATCHES: Final = 5
GOAL_RATIO: Final = 2.0


def main() -> None:
    """Measure and print."""
    require_linux()
    parser = argparse.ArgumentParser(description="Measure what the rules of the CRD add to a status write.")
    parser.add_argument("--crd", type=Path, default=ROOT / f"crds/{PLURAL}.{GROUP}.yaml", help="file of the CRD")
    parser.add_argument("--writes", type=int, default=20, help="writes in a batch (default: %(default)s)")
    options = parser.parse_args()
    assets = Path(os.environ.get(ASSETS_VARIABLE, "-"))
    if not (assets / "kube-apiserver").is_file():
        sys.exit(f"bench: {ASSETS_VARIABLE} names no folder with kube-apiserver")
    print(", ".join(f"{name} {value}" for name, value in describe().items()), flush=True)
    with tempfile.TemporaryDirectory(prefix="fedjob-bench-") as folder, ApiServer.start(Path(folder), assets) as server:
        server.apply(options.crd)
        server.apply(_write_bare_crd(options.crd, Path(folder)))
        section = _measure(server, options.writes)
    print(section.text())
    sys.exit(not all(check.is_met for check in section.checks))


def _write_bare_crd(original: Path, folder: Path) -> Path:
    crd = _without_rules(yaml.safe_load(original.read_text(encoding="utf-8")))
    crd["metadata"]["name"] = f"{PLURAL}.{BARE_GROUP}"
    crd["spec"]["group"] = BARE_GROUP
    file = folder / "bare.json"
    file.write_text(json.dumps(crd), encoding="utf-8")
    return file


def _without_rules(node: Any) -> Any:
    if isinstance(node, list):
        return [_without_rules(item) for item in node]
    if isinstance(node, dict):
        return {name: _without_rules(value) for name, value in node.items() if name != "x-kubernetes-validations"}
    return node


def _measure(server: ApiServer, writes: int) -> Section:
    others = Others()
    began = time.perf_counter()
    rows = [row for size in SIZES for row in _compare(server, size, writes)]
    ratio = rows[-2].median / rows[-1].median
    version = server.request("GET", "/version").ok()["gitVersion"]
    return Section(
        name="status-writes",
        title=f"processor time of kube-apiserver {version} for one status write",
        rows=tuple(rows),
        checks=(Check(name=f"{SIZES[-1]} groups, with rules / without", value=ratio, unit="x", goal=GOAL_RATIO),),
        seconds=time.perf_counter() - began,
        others=others.cores(),
    )


def _compare(server: ApiServer, size: int, writes: int) -> list[Row]:
    """Return the times with and without rules for a job with this many client groups."""
    manifest = _manifest(size)
    status = _status(FederatedJob.from_document(manifest))
    paths = {"with rules": _create(server, GROUP, manifest), "without rules": _create(server, BARE_GROUP, manifest)}
    times: dict[str, list[float]] = {kind: [] for kind in paths}
    for _ in range(BATCHES):
        for kind, path in paths.items():
            times[kind].append(_milliseconds_per_write(server, path, status, writes))
    return [Row(name=f"{size} groups, {kind}", unit="ms", values=tuple(values)) for kind, values in times.items()]


def _manifest(size: int) -> Document:
    container = {"name": "client", "volumeMounts": [{"name": "data", "mountPath": "/data"}]}
    groups = []
    for index in range(size):
        volume = {"name": "data", "persistentVolumeClaim": {"claimName": f"site-{index}"}}
        template = {"spec": {"containers": [container], "volumes": [volume]}}
        groups.append({"name": f"site-{index}", "replicas": 1, "data": {"path": "/data/rows"}, "template": template})
    spec = {"rounds": 100, "model": {"name": "softmax"}, "data": {"name": "npz"}, "clientGroups": groups}
    return {"kind": KIND, "metadata": {"name": f"groups-{size}"}, "spec": spec}


def _status(job: FederatedJob) -> Document:
    """Return the parts of a running job's status that grow with its groups."""
    clients = list(range(len(job.spec.client_groups)))
    row = {"digest": "sha256:" + "0" * 64, "contributors": clients}
    return {
        "phase": "Running",
        "layout": [dump(entry) for entry in layout(job.spec)],
        "acceptedSpec": spec_record(job.spec),
        "recentRounds": [{"number": number, **row} for number in range(MAX_RECENT_ROUNDS)],
    }


def _create(server: ApiServer, api_group: str, manifest: Document) -> str:
    """Create a job, and return the path of its status."""
    jobs = f"/apis/{api_group}/{VERSION}/namespaces/default/{PLURAL}"
    server.request("POST", jobs, {**manifest, "apiVersion": f"{api_group}/{VERSION}"}).ok()
    return f"{jobs}/{manifest['metadata']['name']}/status"


def _milliseconds_per_write(server: ApiServer, path: str, status: Document, writes: int) -> float:
    """Replace the status as the operator does, each time with another message."""
    (process,) = (child for child in psutil.Process().children(recursive=True) if child.name() == "kube-apiserver")
    before = sum(process.cpu_times()[:2])
    for _ in range(writes):
        patch = [{"op": "add", "path": "/status", "value": {**status, "message": str(time.monotonic_ns())}}]
        server.request("PATCH", path, patch, content_type="application/json-patch+json").ok()
    return 1000 * (sum(process.cpu_times()[:2]) - before) / writes
