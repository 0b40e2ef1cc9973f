"""Run one job with several values of `clientsPerPod`, and compare the results."""

from pathlib import Path
from typing import Any

from tests.support.runs import Folder, fedjob, manifest, write_manifest

FEW: dict[str, Any] = {"clients": 9, "packings": (1, 7, 250)}
"""Few enough for a process each. With 7, the last host is not full."""
MANY: dict[str, Any] = {"clients": 260, "packings": (7, 250)}


def packed_job(folder: Path, clients: int, per_pod: int, trainer: str | None = None, **spec: Any) -> Path:
    """Write a job with one group. A trainer that loads no data needs ``data=None``."""
    group = {"name": "clients", "replicas": clients, "clientsPerPod": per_pod}
    defaults = {
        "rounds": 3,
        "seed": 5,
        "model": {"name": "own" if trainer else "softmax"},
        "data": {"name": "digits", "partition": {"scheme": "QuantitySkew", "alpha": 5}},
        "clientGroups": [group | ({"trainer": trainer} if trainer else {})],
        "evaluation": {"modes": []},
    }
    given = {key: value for key, value in (defaults | spec).items() if value is not None}
    return write_manifest(folder, manifest("packed", **given))


def completed(file: Path, name: str, *arguments: str) -> Folder:
    """Run a job to its end, in a folder next to its manifest."""
    done = fedjob("run", file, "--dir", name, *arguments, cwd=file.parent)
    assert done.returncode == 0, done.stdout + done.stderr
    return Folder(file.parent / name)


def results(folder: Folder) -> list[dict[str, Any]]:
    """Return what the round log says about the model and the clients, without times."""
    return [
        {
            "digest": record.digest,
            "attempt": record.attempt,
            "updates": sorted((item.client, item.examples, item.bytes, item.digest) for item in record.contributors),
            "judgements": record.judgements,
            "metrics": record.metrics,
            "evaluations": sorted((item.client, item.examples, item.metrics) for item in record.client_evaluations),
        }
        for record in folder.rounds()
    ]


def assert_same_results(folder: Path, *, clients: int, packings: tuple[int, ...], **spec: Any) -> Folder:
    """Assert that all packings give the same results; return the last run."""
    runs = [completed(packed_job(folder, clients, each, **spec), f"run-{each}") for each in packings]
    for each, run in zip(packings, runs, strict=True):
        assert results(run) == results(runs[0]), f"{each} clients per pod against {packings[0]}"
    return runs[-1]
