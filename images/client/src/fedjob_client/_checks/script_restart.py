"""Tell in ``fedjob try`` whether a restart would change a script's result, by restarting it.

After round 1, the script trains some further rounds. A new process with the stored state then repeats them.
"""

from functools import partial
from typing import Final

import numpy as np

from fedjob_client._checks.pair import _update_digest
from fedjob_client._lifecycle.loaded import Loaded
from fedjob_client._training.training import delta_of, trained
from fedjob_client.errors import SettingsError
from fedjob_client.randomness import privacy_source
from fedjob_client.trainer import Params, TrainConfig
from fedjob_protocol._numerics.seeds import training_seed
from fedjob_protocol.training import TrainingConfig

ROUNDS: Final = (2, 3)
"""A lost schedule shows only in the second of them, since a kept optimizer has the learning rate of the first."""
UNDECLARED: Final = (
    "restart: a new process of the script trains differently from the one that has run, so a restart would change the "
    "model; add to keep all that lasts from round to round, such as the optimizer, its schedule, a loader's generator "
    "and the names of your counters"
)
UNSEEDED: Final = (
    "each process of the script gives another update, so neither a restart nor a second run gives the same model; seed "
    "its own generators from epoch.seed, and do not let the training depend on the time or on files that it writes"
)


def check_script_restart(
    job: Loaded, base: Params, training: TrainingConfig, last_round: int | None = None
) -> dict[str, str]:
    """Return the verdict for the trial's results; raise `SettingsError` if the script has undeclared state."""
    if source := privacy_source():
        _tell(f"not checked, since {source} adds secret noise, which differs in every run")
        return {"restart": "Unknown"}
    rounds = [number for number in ROUNDS if number <= (last_round or number)]  # a schedule may end with the job
    if not rounds:
        _tell("not checked, since the job has only one round")
        return {"restart": "Unknown"}
    train = partial(job.call, job.config.index, partial(_digests, base, training, rounds), step=(ROUNDS[0], 0))
    _tell(f"training up to round {rounds[-1]}, and repeating that in a new process")
    undisturbed = train()
    job.discard_trainer()
    restarted = train()
    if restarted == undisturbed:
        _tell(
            f"the new process gives the same updates; state that first matters after round {rounds[-1]} would not show"
        )
        return {"restart": "Same"}
    job.discard_trainer()
    if train() == restarted:
        raise SettingsError(UNDECLARED)
    return {"restart": "Random", "warning": UNSEEDED}


def after_update(base: Params, delta: Params) -> Params:
    """Return a trained model. The sum of arrays without dimensions would be a number, which Flower refuses."""
    return {name: np.asarray(array + delta[name], array.dtype) for name, array in base.items()}


def halfway(base: Params, delta: Params) -> Params:
    """Return the mean with a client that has not moved. As in a job, it is not the model that the script has left."""
    return {name: np.asarray(array + delta[name] / 2, array.dtype) for name, array in base.items()}


def delta_in_round(job: Loaded, base: Params, training: TrainingConfig, number: int) -> tuple[Params, int]:
    """Train a round with its seed; return the change and the number of examples."""
    seed = training_seed(seed=job.config.seed, round_number=number, index=job.config.index)
    settings = training.model_copy(update={"seed": seed})
    update = trained(job.trainer, dict(base), TrainConfig(**dict(settings), round=number))
    return delta_of(update, base), update.num_examples


def _digests(base: Params, training: TrainingConfig, rounds: list[int], job: Loaded) -> list[str]:
    digests = []
    for number in rounds:
        delta, examples = delta_in_round(job, base, training, number)
        digests.append(_update_digest(delta, examples))
        base = halfway(base, delta)
    return digests


def _tell(text: str) -> None:
    print(f"restart: {text}", flush=True)  # noqa: T201 - the output of the command
