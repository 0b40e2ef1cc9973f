"""Import the large libraries of a job's trainers once, in the process from which its programs are forked."""

import os
from pathlib import Path
from typing import Final

from fedjob_operator._adapters.local import trainer_libraries
from fedjob_operator._api.resolve import built_in_model
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_operator._core.state.clients import needs_evaluator
from fedjob_protocol._runtime.forkserver import ForkServer
from fedjob_protocol._tables.summary import IMAGES
from fedjob_workloads._trees.parameters import BOOSTING

GPU_DEVICES: Final = ("/dev/nvidiactl", "/dev/dxg", "/dev/kfd")
"""Of NVIDIA's driver, of WSL, and of ROCm."""
OF_TREES: Final = ("fedjob_workloads._trees.boosting.preloaded", "fedjob_client._datasets.reading.formats", "pandas")
"""If pandas is installed, pyarrow imports it when it converts a column."""


def libraries_of(job: FederatedJob, import_path: str) -> list[str]:
    """Return the large libraries of the trainers in some folders, which are given as in ``PYTHONPATH``."""
    found = {name for folder in import_path.split(os.pathsep) for name in trainer_libraries(job, Path(folder))}
    return sorted({*found, *built_in_libraries(job)})


def built_in_libraries(job: FederatedJob) -> list[str]:
    """Return the large libraries of the job's built-in model."""
    return ["torch"] if built_in_model(job.spec).data_set else []


def preload(forks: ForkServer, job: FederatedJob, import_path: str) -> None:
    """Have the libraries imported while the aggregators start, which need none of them except for trees."""
    if all(group.external for group in job.spec.client_groups) and not needs_evaluator(job):
        return
    if built_in_model(job.spec).algorithm == BOOSTING:
        forks.load(OF_TREES)
        return
    forks.load_later(shared_libraries(job, import_path), after_starts=job.spec.aggregator.replicas)


def shared_libraries(job: FederatedJob, import_path: str) -> list[str]:
    """Return the modules that are imported once for all clients."""
    libraries = libraries_of(job, import_path)
    # The first optimizer of a process imports this, which takes as long as torch itself. If a version of it asks the
    # driver for GPUs, no forked process can use them.
    if "torch" in libraries and not any(Path(device).exists() for device in GPU_DEVICES):
        libraries.append("torch._dynamo")
        libraries += _of_pretrained_model(job)  # they import it too
    return libraries


def _of_pretrained_model(job: FederatedJob) -> list[str]:
    data_set = built_in_model(job.spec).data_set
    if data_set is None:
        return []
    has_lora = job.spec.model.parameters.get("lora") is not None
    return ["transformers.modeling_utils", *["timm"] * (data_set == IMAGES), *["peft"] * has_lora]
