"""Import the large libraries of a job's trainers once, in the process from which its programs are forked."""

import os
from pathlib import Path
from typing import Final

from fedjob_operator.adapters.local import trainer_libraries
from fedjob_operator.api.v1alpha1 import FederatedJob
from fedjob_operator.core.clients import needs_evaluator
from fedjob_protocol.forkserver import ForkServer

GPU_DEVICES: Final = ("/dev/nvidiactl", "/dev/dxg", "/dev/kfd")
"""Of NVIDIA's driver, of WSL, and of ROCm."""


def libraries_of(job: FederatedJob, import_path: str) -> list[str]:
    """Return the large libraries of the trainers in some folders, which are given as in ``PYTHONPATH``."""
    return sorted({name for folder in import_path.split(os.pathsep) for name in trainer_libraries(job, Path(folder))})


def preload(forks: ForkServer, job: FederatedJob, import_path: str) -> None:
    """Have the libraries imported while the aggregators start, which need none of them."""
    if all(group.external for group in job.spec.client_groups) and not needs_evaluator(job):
        return
    libraries = libraries_of(job, import_path)
    # The first optimizer of a process imports this, which takes as long as torch itself. If a version of it asks the
    # driver for GPUs, no forked process can use them.
    if "torch" in libraries and not any(Path(device).exists() for device in GPU_DEVICES):
        libraries.append("torch._dynamo")
    forks.load_later(libraries, after_starts=job.spec.aggregator.replicas)
