"""Round a client's finished update as its task and the round's checkpoint say.

This runs in the process that holds the site's keys, also if a pod has trained.
"""

import secrets
from functools import cache
from pathlib import Path
from typing import Final

from fedjob_client._lifecycle.loaded import Loaded
from fedjob_client._policy.locks import first_value
from fedjob_client._training.encoding import EncodedUpdate
from fedjob_client._training.model_files import LoadedModel
from fedjob_client._training.random_rounding import on_grids
from fedjob_client.errors import SettingsError
from fedjob_protocol._numerics.grid import Grids
from fedjob_protocol._steps.api import StepTask

SECRET_FILE: Final = "rounding.key"  # noqa: S105 - the name of a file


def rounded_upload(
    update: EncodedUpdate, task: StepTask, model: LoadedModel, client: int, secret: bytes
) -> EncodedUpdate:
    """Return an update on the round's grids; as it is if the job has none. Raises `ClientError`."""
    bits = task.integer_bits
    if bits is None:
        return update
    try:
        grids = Grids.read(model.metadata, model.params)
    except ValueError as error:
        raise SettingsError(f"training.updateType: the model of round {model.round} is damaged: {error}") from error
    if grids is None:  # the checkpoint is of a release that had none, and the next one will
        return update
    if grids.bits != bits or task.sum_rule is None:
        raise SettingsError("training.updateType: the task does not fit the model's grids; start a new job")
    weight = task.sum_rule.weight(update.examples)
    return on_grids(update, model.params, grids, weight=weight, seed=task.seeds[client], secret=secret)


def rounding_secret(job: Loaded, task: StepTask) -> bytes:
    """Return a site's part in the random numbers of rounding. A job's own pods have none, so their digest repeats."""
    if task.integer_bits is None or not job.context.is_member:
        return b""
    folder = job.context.state_folder  # <state directory>/<job>/<client>
    return _secret_in(folder.parents[1] if folder else None)


@cache
def _secret_in(state_directory: Path | None) -> bytes:
    fresh = secrets.token_hex(32).encode()
    if state_directory is None:
        return fresh
    file = state_directory / SECRET_FILE
    try:
        kept = first_value(file, fresh)
    except OSError as error:
        raise SettingsError(f"{file}: {error.strerror or error}; updateType needs a writable --state-dir") from error
    if len(kept) != len(fresh):
        raise SettingsError(f"{file} is damaged; delete it")
    return kept
