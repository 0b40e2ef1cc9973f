"""Put a client's own model together from a checkpoint and its state folder. No code of the job runs.

A client's own model is either the job's model with the personal layers of ``model.exclude``, or the one that it has
trained alone for ``training.localBaseline``. The commands that export a client's model call `own_model_file`.
"""

from collections.abc import Iterator, Sequence
from fnmatch import fnmatchcase
from pathlib import Path

from fedjob_client._training.baseline_files import read_alone
from fedjob_client._training.model_files import LoadedModel
from fedjob_client._training.personal import Folder
from fedjob_client.errors import DataError, ModelError
from fedjob_client.trainer import Params
from fedjob_protocol._codes.errors import shortened
from fedjob_protocol._numerics.tensors import encode_chunks
from fedjob_protocol._storage.own_model import OwnModel
from fedjob_protocol._tables.preparation import PREPARATION_KEY
from fedjob_protocol.aggregator_api import ROUND_KEY


def own_model_file(
    own: OwnModel, shared: LoadedModel, exclude: Sequence[str], state: Path, *, trained_round: int | None = None
) -> Iterator[memoryview]:
    """Return the blocks of a file with all tensors, which a model server reads like a checkpoint.

    Args:
        own: Names the client, and which of the two models is wanted.
        shared: The job's model. The client's tensors are those that it had after the same round.
        exclude: The job's ``model.exclude``.
        state: The job's state folder, which has the folders ``client-INDEX``.
        trained_round: The last round up to that one in which the client has trained, if it is known.

    Raises:
        ClientError: The folder has no such model, or one of another job.
    """
    if shared.round is None:
        raise ModelError("the job's model does not name its round; use the checkpoint as the job has written it")
    folder = state / f"client-{own.index}"
    if own.is_alone:
        params = read_alone(state, own.index, shared.round)
        if params is None:
            cause = "it needs a job with training.localBaseline, and a state folder that has lasted"
            raise DataError(f"{folder} has no {own.title}; {cause}")
    else:
        layers = _layers(own, folder, shared.round, trained_round)
        if both := sorted(layers.keys() & shared.params.keys()):
            raise _other_job_error(folder, f"it has {shortened(both, 3)}, which this job shares")
        params = shared.params | layers
    _check_fit(params, shared.params, exclude, folder)
    inherited = {key: shared.metadata[key] for key in (ROUND_KEY, PREPARATION_KEY) if key in shared.metadata}
    return encode_chunks(params, inherited | own.metadata)


def _layers(own: OwnModel, folder: Path, model_round: int, trained_round: int | None) -> Params:
    """Return the personal layers after a round. The folder has those of the best and the last two rounds."""
    layers_by_round = Folder(folder)
    rounds = sorted(layers_by_round)
    if not rounds:
        if trained_round:
            cause = f"{own.client} has trained in round {trained_round}, so its state is lost; restore the folder"
        else:
            cause = f"{own.client} has not trained, or its state is lost"
        raise DataError(f"{folder} has no personal layers: {cause}")
    if rounds[0] > model_round:
        raise DataError(
            f"the personal layers in {folder} are of round {rounds[-1]}, later than the model of round {model_round}; "
            "a client keeps only those of the best round and of its last two trainings, so use the final model"
        )
    latest = max(number for number in rounds if number <= model_round)
    if trained_round and latest < trained_round:
        raise DataError(
            f"the personal layers in {folder} are of round {latest}, but {own.client} has trained in round "
            f"{trained_round}; use its current state folder"
        )
    try:
        return layers_by_round[latest]
    except DataError as error:  # its advice, to delete the file, suits only a job that goes on
        raise DataError(f"the personal layers in {folder} cannot be read: {error.__cause__}; restore them") from error


def _check_fit(params: Params, shared: Params, exclude: Sequence[str], folder: Path) -> None:
    """Raise `DataError` unless a model has the shared tensors, and beside them just those that ``exclude`` names."""
    personal = params.keys() - shared.keys()
    differing = [name for name, array in shared.items() if name not in params or params[name].shape != array.shape]
    unexpected = sorted(name for name in personal if not any(fnmatchcase(name, pattern) for pattern in exclude))
    unmatched_patterns = [pattern for pattern in exclude if not any(fnmatchcase(name, pattern) for name in personal)]
    unfit = [*differing, *unexpected, *unmatched_patterns]
    if unfit:
        raise _other_job_error(folder, f"it differs from this job's model in {shortened(unfit, 3)}")


def _other_job_error(folder: Path, problem: str) -> DataError:
    return DataError(f"{folder} has the state of another job: {problem}; use the folder that this job has written")
