"""Small jobs for tests."""

from base64 import b64decode
from pathlib import Path
from typing import Any

from tests.support.kubectl import RESOURCE, Document, Kubectl, committed
from tests.support.packings import completed
from tests.support.runs import manifest, write_manifest
from tests.support.waiting import WAIT_SECONDS, wait_until

JOB_SECONDS = 180.0
"""Timeout of a small job, generous because the machine may be busy."""
REASON_SECONDS = WAIT_SECONDS
"""Timeout for a job to report why it is waiting."""


LONG_TRAINING = {"epochs": 60, "batchSize": 16, "learningRate": 0.05}
"""Training settings that take a few tenths of a second on a laptop."""
MANY_ROUNDS = 10_000
"""More rounds than any test lets a job complete."""
UNEVALUATED = {"evaluation": {"modes": []}, "objective": None}


def digits(name: str, *, rounds: int = 4, clients: int = 3, group: dict[str, Any] | None = None, **spec: Any) -> Any:
    """Build a digit classification job. Spec fields set to ``None`` are omitted."""
    defaults: dict[str, Any] = {
        "rounds": rounds,
        "seed": 1,
        "model": {"name": "mlp", "parameters": {"hiddenSizes": [64]}},
        "data": {"name": "digits", "partition": {"scheme": "Dirichlet", "alpha": 0.5}},
        "training": {"epochs": 3, "batchSize": 16, "learningRate": 0.05},
        "clientGroups": [{"name": "clients", "replicas": clients, **(group or {})}],
        "aggregator": {"storage": {"size": "64Mi", "retentionPolicy": {"whenDeleted": "Delete"}}},
        "objective": {"metric": "accuracy", "mode": "Max"},
    }
    return manifest(name, **{key: value for key, value in {**defaults, **spec}.items() if value is not None})


def is_complete(status: dict[str, Any]) -> bool:
    """Return whether a job is Complete."""
    return status.get("phase") == "Complete"


def more_rounds(kubectl: Kubectl, name: str, count: int = 2, seconds: float = JOB_SECONDS) -> Document:
    """Wait until a job has committed further rounds, and return its status."""
    due = max(committed(kubectl.status(name)), 0) + count
    return kubectl.wait_for_job(name, lambda status: committed(status) >= due, f"round {due}", seconds)


def suspend(kubectl: Kubectl, name: str) -> Document:
    """Suspend a job, and return its status once its pods are gone."""
    kubectl.patch(RESOURCE, name, {"spec": {"suspend": True}})
    return kubectl.wait_for_job(name, lambda status: status.get("phase") == "Suspended", "Suspended", JOB_SECONDS)


def local_digest(folder: Path, job: Document) -> str:
    """Return the digest with which a job ends on this machine."""
    return completed(write_manifest(folder, job), "run").digests()[-1]


def job_selector(name: str) -> str:
    """Return the label selector for all objects of a job."""
    return f"fedjob.dev/job={name}"


def client_selector(name: str) -> str:
    """Return the label selector for a job's client pods."""
    return f"{job_selector(name)},fedjob.dev/role=client"


def fix_group(kubectl: Kubectl, name: str, group: dict) -> None:
    """Suspend a job, change its pod settings, and resume it. They are mutable only while suspended."""
    suspend(kubectl, name)
    groups = kubectl.job(name)["spec"]["clientGroups"]
    groups[0].update(group)
    kubectl.patch(RESOURCE, name, {"spec": {"suspend": False, "clientGroups": groups}})


def running(kubectl: Kubectl, selector: str) -> list[str]:
    """Return the names of the pods with a running container."""
    pods = kubectl.list("pods", selector)
    return sorted(pod["metadata"]["name"] for pod in pods if pod["status"]["phase"] == "Running")


def users_secret(kubectl: Kubectl, name: str, role: str) -> dict[str, str]:
    """Wait for a job's aggregator or model server, and return the token and the authority for its users."""
    selector = f"{job_selector(name)},fedjob.dev/role={role}"
    pod, *_ = wait_until(lambda: kubectl.list("pods", selector), f"a pod of {selector}", JOB_SECONDS)
    secret = kubectl.get("secret", pod["metadata"]["annotations"]["fedjob.dev/reader-secret"])
    return {key: b64decode(value).decode() for key, value in secret["data"].items()}


def uids_of(kubectl: Kubectl, selector: str) -> set[str]:
    """Return the pods' UIDs, which change when a pod is replaced."""
    return {pod["metadata"]["uid"] for pod in kubectl.list("pods", selector)}


def is_ending(pod: Document) -> bool:
    """Return whether a pod is terminating."""
    return "deletionTimestamp" in pod["metadata"]
