"""``fedjob try`` for an algorithm with code for the sites: both halves of round 1, with one client."""

from typing import Any

from fedjob_client.errors import SettingsError
from fedjob_client.local._simulation import run_rounds
from fedjob_client.trainer import Trainer
from fedjob_protocol.algorithms import AlgorithmError
from fedjob_protocol.algorithms._averaging import as_algorithm
from fedjob_protocol.algorithms._loading import load
from fedjob_protocol.config import ClientConfig
from fedjob_protocol.tables.preparation import Preparation
from fedjob_protocol.training import TrainingConfig


def first_round(
    config: ClientConfig, trainer: Trainer, preparation: Preparation | None, training: TrainingConfig
) -> dict[str, Any]:
    """Take the round, and return the algorithm's name and the titles of its results. The user's exceptions pass."""
    settings = config.site_algorithm
    try:
        outcome = run_rounds(as_algorithm(load(settings)), [trainer], preparation, rounds=1, training=training)
    except AlgorithmError as error:
        if error.__cause__ is not None:
            raise
        raise SettingsError(f"{error} (`try` runs one client)") from None
    return {"name": settings.name, "results": [result.title for result in outcome.results]}
