"""Jobs on a cluster: submit, list, suspend, resume and delete them."""

import json
import re
from collections.abc import Collection
from itertools import count
from pathlib import Path
from typing import Final

from fedjob import EXIT_USAGE, CommandError, answer, say
from fedjob.kubectl import RESOURCE, Kubectl
from fedjob.manifest import ManifestError, check_document, load_manifest
from fedjob.progress import watch
from fedjob_operator.api.rules import unsupported_on_cluster
from fedjob_operator.api.types import Document, Phase, dump
from fedjob_operator.api.v1alpha1 import JOB_UID_LABEL, FederatedJob
from fedjob_operator.core.finished import SERVE_UNTIL, resume_point

MAX_BASE: Final = 35
"""Characters of a failed job's name that the new job's name keeps; a name has at most 40."""


def submit(kubectl: Kubectl, file: Path, overrides: tuple[str, ...], *, watch_it: bool) -> int:
    """Create the job of a manifest; return the exit code."""
    job = load_manifest(file, overrides)
    _create(kubectl, job)
    return watch(job.metadata.name, kubectl) if watch_it else 0


def _create(kubectl: Kubectl, job: FederatedJob) -> None:
    """Create a job.

    Raises:
        ManifestError: If it needs what a cluster does not support.
        CommandError: If the API server refuses it.
    """
    if problems := unsupported_on_cluster(job.spec):
        raise ManifestError(problems)
    document = dump(job)
    document.pop("status", None)
    for name in ("namespace", "generation"):
        document["metadata"].pop(name, None)
    if kubectl.namespace:
        document["metadata"]["namespace"] = kubectl.namespace
    kubectl.show("create", "--filename=-", text=json.dumps(document))


def resume(kubectl: Kubectl, name: str, overrides: tuple[str, ...]) -> None:
    """Resume a suspended job, or continue a failed one in a new job.

    Raises:
        CommandError: If neither is possible.
    """
    job = kubectl.job(name)
    if job.status.phase is not Phase.FAILED:
        if overrides:
            raise CommandError(f"--set is only for failed jobs, but {name} is {job.status.phase}", exit_code=EXIT_USAGE)
        set_suspended(kubectl, name, is_suspended=False)
        return
    point = resume_point(job.status)
    if point is None:
        raise CommandError(f"job {name} has no model to continue from; correct its manifest and submit it again")
    checkpoint, number = point
    names = set(kubectl.run("get", RESOURCE, "--output=jsonpath={.items[*].metadata.name}").split())
    _create(kubectl, check_document(continuation(job, checkpoint, names), overrides))
    say(f"it starts from the model of round {number} of {name}")


def continuation(job: FederatedJob, checkpoint: str, taken: Collection[str]) -> Document:
    """Return the manifest of a job that trains the remaining rounds of a failed one.

    Args:
        job: The failed job.
        checkpoint: ``Final`` or ``Best``: the model to start from.
        taken: Names of existing jobs.
    """
    document = dump(job)
    base = re.sub(r"-[0-9]+$", "", job.metadata.name)[:MAX_BASE]
    name = next(name for number in count(2) if (name := f"{base}-{number}") not in taken)
    document["metadata"] = {"name": name, "labels": dict(job.metadata.labels)}
    spec = document["spec"]
    spec.pop("suspend", None)  # it only released the aggregator of the failed job
    spec["rounds"] = max(job.spec.rounds - job.status.rounds.committed, 1)
    spec["model"]["initFrom"] = {"federatedJob": {"name": job.metadata.name, "checkpoint": checkpoint}}
    spec.get("aggregator", {}).get("storage", {}).pop("claimName", None)  # it has the rounds of the failed job
    return document


def set_suspended(kubectl: Kubectl, name: str, *, is_suspended: bool) -> None:
    """Suspend or resume a job. A finished one that is suspended stops its aggregator at once."""
    metadata = {"annotations": {SERVE_UNTIL: None}} if is_suspended else {}
    patch = json.dumps({"metadata": metadata, "spec": {"suspend": is_suspended}})
    kubectl.show("patch", RESOURCE, name, "--type=merge", f"--patch={patch}")


def delete(kubectl: Kubectl, name: str) -> None:
    """Delete a job, and name the volumes that are kept."""
    uid = kubectl.job(name).metadata.uid
    say(kubectl.run("delete", RESOURCE, name).strip())  # also if the volumes cannot be read
    claims = [claim["metadata"] for claim in kubectl.read("get", "persistentvolumeclaims")["items"]]
    kept = [
        f"persistentvolumeclaim/{meta['name']}"
        for meta in claims
        if meta.get("labels", {}).get(JOB_UID_LABEL) == uid and "deletionTimestamp" not in meta
    ]
    answer({"deleted": name, "kept": kept}, *(f"the models are kept in {claim}" for claim in kept))
