"""Keep the jobs of a Flower app in one run's folder.

Each stage has its own job. The folder itself holds the newest job, so that commands find the final model; earlier ones
move to ``stage-N``.
"""

from typing import Final

from fedjob._errors import file_errors
from fedjob._local.folder import RunFolder
from fedjob_operator._adapters.local import JobFile
from fedjob_operator._adapters.run_folder import aggregator_folders
from fedjob_operator._api.v1alpha1 import FederatedJob

SHARED: Final = "flower"
"""Subfolder with the files of the `ServerApp` and its clients."""


def stage_of(job: FederatedJob) -> int:
    """Return the number of a job's stage; 0 if it runs without its `ServerApp`."""
    stage = job.spec.model.parameters.get("stage")
    return stage if isinstance(stage, int) else 0


def earlier(folder: RunFolder, stage: int) -> RunFolder:
    """Return the folder that a stage has once the next one begins."""
    return RunFolder(folder.path / f"stage-{stage}")


def set_aside(folder: RunFolder) -> RunFolder:
    """Move a finished job to the folder of its stage, and return that. If this is interrupted, call it again."""
    job = folder.load()
    target = earlier(folder, stage_of(job))
    with file_errors(target.path):
        target.path.mkdir(exist_ok=True)
        JobFile(target.job_file).create(job)
        for name in ("logs", *aggregator_folders(job)):
            if (folder.path / name).exists() and not (target.path / name).exists():
                (folder.path / name).rename(target.path / name)
            (folder.path / name).mkdir(exist_ok=True)
        for file in (folder.path / "run").iterdir():  # files of the ended processes, such as the page's address
            file.unlink()
    return target
