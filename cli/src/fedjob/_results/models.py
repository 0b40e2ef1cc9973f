"""Choose a round of a job, read its checkpoint, and write it in the formats that every model has.

`fedjob model`, `predict` and `report` start here. A checkpoint is a safetensors file, which is checked against the
digest that was committed. Round 0 may describe the trainer's own types and constant tensors, which `restored` applies.
"""

from collections.abc import Mapping
from pathlib import Path
from typing import Any

import numpy as np

from fedjob._errors import ResultError, UsageError
from fedjob._local.checkout import check_has_files, git_of
from fedjob._local.code import CODE_FOLDER_ANNOTATION
from fedjob._local.folder import MANIFEST_FOLDER_ANNOTATION
from fedjob._observer import option
from fedjob._results.source import ResultSource
from fedjob._results.workload import export_of
from fedjob_operator._api.resolve import yields_model
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_operator._core.state.result import resulting_model
from fedjob_protocol._codes.errors import Refusal
from fedjob_protocol._numerics.state_dict import as_type, unpacked, with_aliases
from fedjob_protocol._numerics.tensor_description import ModelDescription
from fedjob_protocol._numerics.tensors import Block, Header, read_header, sha256_of
from fedjob_protocol._storage.durable import DEFAULT_MODE, replacing


def check_has_model(source: ResultSource, job: FederatedJob) -> None:
    """Raise `UsageError` for a job whose checkpoints only record the progress of an analysis."""
    if not yields_model(job.spec):
        raise UsageError(export_of(job).no_model_message(job, source.target))


def manifest_folder(job: FederatedJob) -> Path:
    """Return the folder at which a job's relative paths start; the current one if this machine lacks it."""
    annotation = CODE_FOLDER_ANNOTATION if git_of(job.spec) else MANIFEST_FOLDER_ANNOTATION
    home = Path(job.metadata.annotations.get(annotation, "."))
    return home if home.is_dir() else Path()


def code_folder(job: FederatedJob) -> Path:
    """Return the absolute folder of a job's code. With ``code.git``, the current one has to have that commit."""
    home = manifest_folder(job)
    if (git := git_of(job.spec)) is None:
        return Path(job.metadata.annotations.get(CODE_FOLDER_ANNOTATION, home.resolve()))
    if home == Path():  # the job may be a stranger's, so only code that the user has checked out is run
        check_has_files(home.resolve(), git)
    return home.resolve()


def choose_round(job: FederatedJob, which: str | None) -> int:
    """Return the round of the model that ``best``, ``final`` or a number selects; by default, the job's result.

    Raises:
        FedjobError: If there is no such model.
    """
    status = job.status
    name = job.metadata.name
    if status.model is None:
        raise ResultError(f"job {name} has no model yet: it is {status.phase}")
    if which == "best" and status.best and not status.best_by_objective:
        return status.best.round
    if which is None or which == "best":
        if (result := resulting_model(job)) is None:
            raise ResultError(f"job {name} has diverged, so it has no result; the checkpoint final is its last model")
        return result.round
    if which == "final":
        return status.model.round
    is_round_number = which.isascii() and which.isdigit() and len(which) < 10
    if not is_round_number:
        raise UsageError(f"{which!r} is neither best nor final nor the number of a round")
    return int(which)


def read_model(source: ResultSource, job: FederatedJob, number: int, digest: str | None) -> tuple[Block, str, Header]:
    """Return content, path and header of a round's model; ``digest`` is the committed one, if it is known.

    Raises:
        FedjobError: If it cannot be read, or has another digest.
    """
    data, path = source.model(job, number)
    if digest is not None and (actual := sha256_of(data)) != digest:
        raise ResultError(f"{path} is damaged: its digest is {actual}, but {digest} was committed")
    try:
        return data, path, read_header(data)
    except Refusal as error:
        raise ResultError(f"{path}: {error}") from error


def restored(arrays: Mapping[str, Any], description: ModelDescription, *, with_constants: bool) -> dict[str, Any]:
    """Return tensors in the types of the trainer's module. ``with_constants`` also gives tied ones all names."""
    try:
        typed = {name: as_type(array, description.dtypes.get(name)) for name, array in arrays.items()}
        if not with_constants:
            return typed
        return unpacked(description.constants) | with_aliases(typed, description.aliases)
    except ValueError as error:
        raise ResultError(f"the model's description in round 0 is wrong: {error}; use --format safetensors") from error


def write_model(path: Path, kind: str, data: Block, arrays: Mapping[str, Any]) -> None:
    """Write a model atomically: the ``arrays`` for the formats npz and pt, and the finished ``data`` for any other."""
    path.parent.mkdir(parents=True, exist_ok=True)
    with replacing(path, mode=DEFAULT_MODE) as file:
        if kind == "npz":
            np.savez(file, allow_pickle=False, **arrays)
        elif kind == "pt":
            import_torch().save(as_tensors(arrays), file.name)  # given a path, PyTorch names its archive after it
        else:
            file.write(data)


def import_torch() -> Any:
    """Return PyTorch, which is large and optional."""
    try:
        import torch  # noqa: PLC0415
    except ImportError:
        message = "needs PyTorch, which is not installed here: install torch, or use safetensors or npz"
        raise UsageError(f"{option('--format')} pt {message}") from None
    return torch


def as_tensors(arrays: Mapping[str, Any]) -> dict[str, Any]:
    """Return copies of arrays as PyTorch's tensors. An array with several names stays one tensor."""
    distinct = {id(array): array for array in arrays.values()}
    tensors = {key: import_torch().from_numpy(np.array(array)) for key, array in distinct.items()}
    return {name: tensors[id(array)] for name, array in arrays.items()}
