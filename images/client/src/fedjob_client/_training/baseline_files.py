"""The files of the model that a client trains alone, with ``training.localBaseline``.

They are in the folder ``alone`` of the client's state folder, beside the trainer's state and the personal layers
(``model.exclude``) of that training. Round 3 leaves ``model-3.safetensors``, or ``model-3.problem`` if it has given no
model. Round r starts from the last file before r, so a repeated round counts once.
"""

import re
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

from fedjob_client._policy.mandate import ALONE
from fedjob_client._training.personal import Folder, needed_rounds
from fedjob_client.errors import DataError
from fedjob_client.trainer import Params
from fedjob_protocol._codes.errors import Refusal
from fedjob_protocol._storage.checked_arrays import decode_checked, encode_checked
from fedjob_protocol._storage.durable import write_durably

_NAME: Final = re.compile(r"model-(?P<round>\d+)\.(safetensors|problem)")


@dataclass(frozen=True, slots=True, kw_only=True)
class LoneModel:
    """The result of a client's own training, up to some round."""

    params: Params = field(default_factory=dict)
    """The model's tensors, without the personal layers."""
    rounds: int = 0
    """Number of rounds that it was trained in."""
    problem: str | None = None
    """The reason why there is no model, in words that may leave the site."""


class LoneModels:
    """The files in one client's state folder. Raises `DataError` if one cannot be read or written.

    Args:
        state_folder: The client's state folder.
        job_digest: The digest of the job's settings. A file with another one counts as absent; ``None`` accepts all.
    """

    def __init__(self, state_folder: Path, job_digest: str | None = None) -> None:
        self.folder = state_folder / ALONE
        self._job_digest = job_digest

    def latest(self, before: int | None = None) -> LoneModel | None:
        """Return the last result, or the last one before a round. Its arrays are read-only."""
        files = [file for number, file in self._files() if before is None or number < before]
        if not files:
            return None
        newest = files[-1]
        try:
            data = newest.read_bytes()
            if newest.suffix == ".problem":
                digest, _, problem = data.decode().partition("\n")
                model = LoneModel(problem=problem)
            else:
                params, metadata = decode_checked(data)
                digest = metadata.get("job", "")
                model = LoneModel(params=params, rounds=int(metadata["rounds"]))
        except (OSError, Refusal, KeyError, ValueError) as error:
            raise DataError(f"cannot read the model trained alone from {newest}: {error}; restore it") from error
        is_of_other_job = self._job_digest is not None and digest != self._job_digest
        return None if is_of_other_job else model

    def store(self, number: int, model: LoneModel, best_round: int | None = None) -> None:
        """Store the result of a round, and keep only the `needed_rounds` beside it."""
        files = self._files()
        digest = self._job_digest or ""
        needed = needed_rounds([file_round for file_round, _ in files], number, best_round)
        try:
            for file_round, file in files:  # delete before writing, so that the disk needs less room
                if file_round not in needed:
                    file.unlink()
            if model.problem is None:
                chunks = encode_checked(model.params, {"rounds": str(model.rounds), "job": digest})
                write_durably(self.folder / f"model-{number}.safetensors", chunks)
            else:
                write_durably(self.folder / f"model-{number}.problem", [f"{digest}\n{model.problem}".encode()])
        except OSError as error:
            raise DataError(
                f"cannot write the model trained alone to {self.folder}: {error}; it needs room for three models, "
                "on a cluster in spec.clientState.size"
            ) from error

    def _files(self) -> list[tuple[int, Path]]:
        """Return the files with their rounds, the oldest first."""
        matches = ((_NAME.fullmatch(file.name), file) for file in self.folder.glob("model-*"))
        return sorted((int(match["round"]), file) for match, file in matches if match)


def read_alone(folder: Path, index: int, last_round: int | None = None) -> Params | None:
    """Return the last whole model that a client has trained alone, in the form that its trainer takes.

    Args:
        folder: The job's state folder, which has the folders ``client-INDEX``.
        index: The client.
        last_round: Leave out the trainings of later rounds.

    Returns:
        ``None`` if it has not trained alone.

    Raises:
        DataError: A file cannot be read, that training has given no model, or only later ones are kept.
    """
    models = LoneModels(folder / f"client-{index}")
    before = None if last_round is None else last_round + 1
    model = models.latest(before)
    if model is None:
        if models.latest() is not None:
            problem = f"the models in {models.folder} are of a later round than the job's model of round {last_round}"
            raise DataError(f"{problem}; use the best or the final model")
        return None
    if model.problem is not None:
        raise DataError(f"client {index} has no model of its own: {model.problem}")
    layers_by_round = Folder(models.folder)
    rounds = [number for number in layers_by_round if before is None or number < before]
    personal_layers = layers_by_round[max(rounds)] if rounds else {}
    whole = model.params | personal_layers
    return {name: array.copy() for name, array in whole.items()}
