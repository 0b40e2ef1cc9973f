"""Small jobs that require a GPU."""

import shutil
from pathlib import Path
from typing import Any

from tests.support.runs import manifest, write_manifest


def gpu_job(folder: Path, group: dict[str, Any], **spec: Any) -> Path:
    """Write a job with one group, and beside it the module ``trainers``."""
    shutil.copy(Path(__file__).with_name("trainers.py"), folder)
    defaults = {
        "rounds": 2,
        "seed": 5,
        "model": {"name": "own"},
        "data": {"name": "digits", "maxTrainSamples": 128},
        "training": {"batchSize": 16},
        "clientGroups": [{"name": "clients", "replicas": 2, "clientsPerPod": 1, "device": "GPU"} | group],
        "evaluation": {"modes": ["Clients"]},
    }
    return write_manifest(folder, manifest("job", **defaults | spec))
