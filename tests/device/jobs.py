"""Small jobs that require a GPU."""

import shutil
from pathlib import Path
from typing import Any

from tests.support.runs import Folder, manifest, write_manifest


def gpu_job(folder: Path, group: dict[str, Any], **spec: Any) -> Path:
    """Write a job with one group, and beside it the module ``trainers``."""
    shutil.copy(Path(__file__).with_name("trainers.py"), folder)
    defaults = {
        "rounds": 2,
        "seed": 5,
        "model": {"name": "own"},
        "data": {"name": "digits", "maxTrainSamples": 256, "partition": {"scheme": "IID"}},
        "training": {"batchSize": 16},
        "clientGroups": [{"name": "clients", "replicas": 2, "clientsPerPod": 1, "device": "GPU"} | group],
        "evaluation": {"modes": ["Clients"]},
    }
    return write_manifest(folder, manifest("job", **defaults | spec))


def losses(run: Folder) -> list[float]:
    """Return the held-out loss after each round."""
    return [record.metrics["loss"] for record in run.rounds()[1:]]


def warnings_of(run: Folder) -> list[str]:
    """Return the reasons of a job's warnings."""
    return [warning.reason for warning in run.status().warnings or ()]


def assert_learned_on_gpu(run: Folder) -> None:
    """Assert that the loss has fallen, and that each client reports a GPU."""
    assert losses(run)[-1] < losses(run)[0]
    assert all(update.machine.endswith("gpu") for update in run.rounds()[-1].contributors)
