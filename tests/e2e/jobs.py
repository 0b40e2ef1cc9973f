"""Small jobs for tests."""

from typing import Any

from tests.support.kubectl import RESOURCE, Document, Kubectl
from tests.support.runs import manifest
from tests.support.waiting import WAIT_SECONDS

JOB_SECONDS = 180.0
"""Timeout of a small job, generous because the machine may be busy."""
REASON_SECONDS = WAIT_SECONDS
"""Timeout for a job to report why it is waiting."""


LONG_TRAINING = {"epochs": 60, "batchSize": 16, "learningRate": 0.05}
"""Training settings that take a few tenths of a second on a laptop."""
MANY_ROUNDS = 10_000
"""More rounds than any test lets a job complete."""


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


def job_selector(name: str) -> str:
    """Return the label selector for all objects of a job."""
    return f"fedjob.dev/job={name}"


def client_selector(name: str) -> str:
    """Return the label selector for a job's client pods."""
    return f"{job_selector(name)},fedjob.dev/role=client"


def fix_group(kubectl: Kubectl, name: str, group: dict) -> None:
    """Suspend a job, change its pod settings, and resume it. They are mutable only while suspended."""
    kubectl.patch(RESOURCE, name, {"spec": {"suspend": True}})
    kubectl.wait_for_job(name, lambda status: status.get("phase") == "Suspended", "Suspended", 60)
    groups = kubectl.job(name)["spec"]["clientGroups"]
    groups[0].update(group)
    kubectl.patch(RESOURCE, name, {"spec": {"suspend": False, "clientGroups": groups}})


def running(kubectl: Kubectl, selector: str) -> list[str]:
    """Return the names of the pods with a running container."""
    pods = kubectl.list("pods", selector)
    return sorted(pod["metadata"]["name"] for pod in pods if pod["status"]["phase"] == "Running")


def uids_of(kubectl: Kubectl, selector: str) -> set[str]:
    """Return the pods' UIDs, which change when a pod is replaced."""
    return {pod["metadata"]["uid"] for pod in kubectl.list("pods", selector)}


def is_ending(pod: Document) -> bool:
    """Return whether a pod is terminating."""
    return "deletionTimestamp" in pod["metadata"]
