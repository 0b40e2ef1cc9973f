"""The names within the folder of a local run, and its stored job, also for commands that only read the folder."""

import json
from pathlib import Path

from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_operator._core.state.inventory import leading_index
from fedjob_operator._core.state.observed import PodRole
from fedjob_protocol._runtime.system import retry_while_busy

JOB_FILE = "job.json"


def read_job(path: Path) -> FederatedJob:
    """Read a `JOB_FILE`; raise `ValueError` if it is invalid, for example after an edit."""
    job = FederatedJob.from_document(json.loads(retry_while_busy(path.read_bytes)))
    if not job.metadata.resource_version.isdecimal():
        raise ValueError(f"metadata.resourceVersion is {job.metadata.resource_version!r}, not a number")
    return job


def leader_folder(job: FederatedJob) -> str:
    """Return the folder of the current or last leading aggregator in the folder of a run."""
    return program_name(PodRole.AGGREGATOR, leading_index(job))


def aggregator_folders(job: FederatedJob) -> list[str]:
    """Return the folders of all aggregators in the folder of a run."""
    return [program_name(PodRole.AGGREGATOR, index) for index in range(job.spec.aggregator.replicas)]


def program_name(role: PodRole, index: int) -> str:
    """Return the name of a program and its log, and of an aggregator's folder in the folder of a run."""
    return f"{role}-{index}" if index or role is PodRole.CLIENT else str(role)
