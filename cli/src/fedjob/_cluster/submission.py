"""Create jobs on a cluster."""

import re
from collections.abc import Collection, Sequence
from itertools import count
from typing import Final

from fedjob._cluster.client import Cluster
from fedjob._cluster.job import ClusterJob
from fedjob._errors import ManifestError, ResultError, UsageError
from fedjob._manifest.reading import check_document
from fedjob._observer import inform, option, warn
from fedjob_operator.adapters.kube.documents import JOBS
from fedjob_operator.api.rules import unsupported_on_cluster
from fedjob_operator.api.types import Document, Phase, dump
from fedjob_operator.api.v1alpha1 import FederatedJob
from fedjob_operator.core.finished import resume_point

MAX_BASE: Final = 35
"""Characters of a failed job's name that the new job's name keeps; a name has at most 40."""


def create_job(cluster: Cluster, job: FederatedJob) -> Document:
    """Create a job, and return it as the API server has stored it.

    Raises:
        ManifestError: If it needs what a cluster does not support.
        ClusterError: If the API server refuses it.
    """
    if problems := unsupported_on_cluster(job.spec):
        raise ManifestError(problems)
    if not cluster.namespace and job.metadata.namespace not in ("default", cluster.current_namespace):
        found = f"the job goes to namespace {cluster.current_namespace}, not {job.metadata.namespace}"
        warn(f"warning: metadata.namespace is ignored: {found}; choose it with {option('--namespace')}")
    document = dump(job)
    document.pop("status", None)
    document["metadata"] = {name: document["metadata"][name] for name in ("name", "labels", "annotations")}
    return cluster.create(JOBS, document)


def resume_job(source: ClusterJob, overrides: Sequence[str]) -> Document:
    """Resume a suspended job, or continue a failed one in a new job; return the job that runs."""
    job, name = source.load(), source.name
    if job.status.phase is not Phase.FAILED:
        if overrides:
            raise UsageError(f"only failed jobs are resumed with changes, but {name} is {job.status.phase}")
        return source.set_suspended(is_suspended=False)
    point = resume_point(job.status)
    if point is None:
        raise ResultError(f"job {name} has no model to continue from; correct its manifest and submit it again")
    checkpoint, number = point
    document = continuation(job, checkpoint, source.cluster.job_names())
    created = create_job(source.cluster, check_document(document, overrides))
    inform(f"{created['metadata']['name']} starts from the model of round {number} of {name}")
    return created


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
