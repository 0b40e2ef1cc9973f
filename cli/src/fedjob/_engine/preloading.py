"""Import the large libraries of a job's trainers once, in the process from which its programs are forked.

A local run starts its clients and aggregators from a fork server. A library such as PyTorch that is imported there
costs its seconds and its memory only once, however many clients the job has.
"""

import os
import re
from contextlib import suppress
from itertools import chain, islice
from pathlib import Path
from typing import Final

from fedjob_operator._api.resolve import algorithm_name
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_operator._api.workload import rules_of
from fedjob_operator._core.state.clients import needs_evaluator
from fedjob_protocol._registry.references import is_script
from fedjob_protocol._registry.workloads import modules_of_job
from fedjob_protocol._runtime.forkserver import ForkServer

GPU_DEVICES: Final = ("/dev/nvidiactl", "/dev/dxg", "/dev/kfd")
"""The device files of NVIDIA's driver, of WSL, and of ROCm."""
MAX_TRAINER_FILES: Final = 100
TRAINER_LIBRARY: Final = re.compile(r"^\s*(?:import|from)\s+(?:fedjob_client\.)?(torch|sklearn)\b", re.MULTILINE)
"""Import of a large library in a trainer; it is imported once for all clients."""


def trainer_libraries(job: FederatedJob, folder: Path) -> list[str]:
    """Return the large libraries that the trainers beside the manifest import into their clients' processes."""
    references = {
        str(job.spec.model.parameters.get("clientapp", "")),
        *(group.trainer or "" for group in job.spec.client_groups if not is_script(group.trainer)),
    }
    libraries = set[str]()
    packages = {re.split("[.:]", reference)[0] for reference in references} - {""}  # of package.module:Class
    for package in packages:
        files = chain([folder / f"{package}.py"], (folder / package).rglob("*.py"))
        for file in islice(files, MAX_TRAINER_FILES):
            with suppress(OSError, UnicodeDecodeError):
                libraries |= {*TRAINER_LIBRARY.findall(file.read_text(encoding="utf-8"))}
    return sorted(libraries)


def libraries_of(job: FederatedJob, import_path: str) -> list[str]:
    """Return the large libraries of the trainers in some folders, which are given as in ``PYTHONPATH``."""
    imported = {name for folder in import_path.split(os.pathsep) for name in trainer_libraries(job, Path(folder))}
    return sorted({*imported, *built_in_libraries(job)})


def built_in_libraries(job: FederatedJob) -> list[str]:
    """Return the large libraries of the job's built-in model."""
    return ["torch"] if rules_of(job.spec).uses_torch else []


def preload(forks: ForkServer, job: FederatedJob, import_path: str) -> None:
    """Have the libraries imported while the aggregators start, or before that if these need them too."""
    has_local_clients = not all(group.external for group in job.spec.client_groups)
    if not has_local_clients and not needs_evaluator(job):
        forks.load(modules_of_job((), algorithm_name(job.spec)))  # for the aggregator, also of later jobs
        return
    forks.load(rules_of(job.spec).preloaded_modules)  # those of the job's workload, which aggregators need too
    forks.load_later(shared_libraries(job, import_path), after_starts=job.spec.aggregator.replicas)


def shared_libraries(job: FederatedJob, import_path: str) -> list[str]:
    """Return the modules that are imported once for all clients."""
    libraries = libraries_of(job, import_path)
    # The first optimizer of a process imports torch._dynamo, which takes as long as torch itself. It is not preloaded
    # on a machine with GPUs: if it asked the driver for them, no forked process could use them.
    if "torch" in libraries and not any(Path(device).exists() for device in GPU_DEVICES):
        libraries.append("torch._dynamo")
        libraries += rules_of(job.spec).modules_after_torch(job.spec)  # they import torch._dynamo too
    return libraries
