"""Check that a run's folder has all that its job needs to continue, before anything in it is written.

It has a subfolder with checkpoints for each aggregator, and the layers and state that clients keep between rounds.
"""

from contextlib import nullcontext
from pathlib import Path
from typing import Final

from filelock import FileLock, Timeout

from fedjob._errors import ResultError, file_errors
from fedjob._local.folder import RunFolder
from fedjob._local.large_files import content_of
from fedjob_operator._adapters.run_folder import aggregator_folders
from fedjob_operator._api.types import Phase
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_operator._core.lifecycle.damage import damage_message
from fedjob_operator._core.state.clients import client_group, client_titles
from fedjob_protocol._codes.errors import Refusal
from fedjob_protocol._codes.reasons import Reason
from fedjob_protocol._numerics.tensors import xxh3_of
from fedjob_protocol._storage.checked_arrays import decode_checked
from fedjob_protocol._storage.job_folder import LOCK_FILE, LOCK_SECONDS, FolderError, inspect_folder, newest_damage
from fedjob_protocol.aggregator_api import CheckpointInfo

_REMEDY: Final = "restore it, or start a new job from the last model with model.initFrom"


def check_resumable(path: Path, job: FederatedJob) -> None:
    """Refuse a folder on which the job would fail.

    Raises:
        FedjobError: If no aggregator has the job's last round intact, or a client's state is damaged or missing.
    """
    folders = [path / name for name in aggregator_folders(job)]
    with file_errors(path):
        errors = [error for folder in folders if (error := _aggregator_error(folder, job))]
        has_intact_aggregator = len(errors) < len(folders)
        if has_intact_aggregator:  # the others copy the checkpoints that they lack from it
            errors = [error for error in errors if error.reason is not Reason.CHECKPOINT_LOST]
        problems = [f"{error.reason}: {error}" for error in errors]
        for file in sorted(path.glob("clients/*/client-*/*.safetensors")):
            try:
                decode_checked(content_of(file))
            except Refusal as refusal:
                problems.append(f"{file} cannot be read: {refusal}; {_REMEDY}")
        damaged = filter(_is_damaged, sorted(path.glob("clients/*/*/trainer-*.state")))
        problems += [f"{file} is damaged; {_REMEDY}" for file in damaged]
        if not problems and (lacking := _clients_without_state(path, job)):
            problems.append(f"{path / 'clients'} lacks the state of {client_titles(job, lacking)}; {_REMEDY}")
    if problems:
        raise ResultError(f"{path} cannot be resumed, and was not changed: {'; '.join(problems)}")


def _clients_without_state(path: Path, job: FederatedJob) -> list[int]:
    """Check the clients of the last round. The aggregator checks the others when they train."""
    stored = {file.parent.name for file in path.glob("clients/*/client-*/trainer-*.state")}
    records = RunFolder(path).rounds(job, since=job.status.rounds.committed, limit=1)
    clients = [item.client for record in records for item in record.contributors if item.state_since is not None]
    return [index for index in clients if f"client-{index}" not in stored and not client_group(job, index).external]


def _is_damaged(state: Path) -> bool:
    """Compare the state of a trainer with the checksum at its start."""
    with state.open("rb") as stream:
        expected = f"xxh3-128:{stream.read(16).hex()}"
        return xxh3_of(iter(lambda: stream.read(1 << 20), b"")) != expected


def _aggregator_error(folder: Path, job: FederatedJob) -> FolderError | None:
    lock = folder / LOCK_FILE
    try:
        # The aggregator of a killed run may still be finishing a commit.
        with FileLock(lock, timeout=LOCK_SECONDS) if lock.exists() else nullcontext():
            is_replica = job.spec.aggregator.replicas > 1
            manifest = inspect_folder(folder, job.metadata.uid, is_replica=is_replica)
            damage = newest_damage(folder, manifest)
    except Timeout:
        return FolderError(Reason.FOLDER_IN_USE, f"{folder} is used by another aggregator; stop it")
    except FolderError as error:
        return error
    if damage:
        return FolderError(Reason.CHECKPOINT_LOST, damage_message(job, damage, is_on_cluster=False))
    is_of_earlier_start = (manifest.restart or 0) < job.restart.number
    checkpoint = None if is_of_earlier_start else manifest.committed
    if _fits_status(checkpoint, job):
        return None
    found = "no model" if checkpoint is None else f"a model of round {checkpoint.round}"
    wanted = f"the job's model of round {job.status.rounds.committed}"
    return FolderError(Reason.CHECKPOINT_LOST, f"{folder} has {found}, not {wanted}; restore the folder")


def _fits_status(checkpoint: CheckpointInfo | None, job: FederatedJob) -> bool:
    """Return whether a checkpoint is the one in the status, or that of the round in progress."""
    status_digest = job.status.model.digest if job.status.model else None
    if checkpoint is None:
        return status_digest is None
    if checkpoint.digest == status_digest:
        return True
    # The run may have ended after the aggregator's commit, but before the status recorded it.
    was_in_round = job.status.current_round is not None or job.status.phase is Phase.FAILED
    return was_in_round and checkpoint.round == job.status.rounds.committed + 1 and checkpoint.parent == status_digest
