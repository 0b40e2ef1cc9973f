"""``fedjob try`` for an algorithm with code for the sites: both halves of round 1, with one client."""

from typing import Any

from fedjob_client._training.simulation import run_rounds
from fedjob_client.errors import SettingsError
from fedjob_client.trainer import Trainer
from fedjob_protocol._steps.averaging import as_algorithm
from fedjob_protocol._steps.loading import load
from fedjob_protocol._steps.query_format import count_of
from fedjob_protocol._tables.preparation import Preparation
from fedjob_protocol.algorithms import AlgorithmError
from fedjob_protocol.config import ClientConfig
from fedjob_protocol.training import TrainingConfig


def first_round(
    config: ClientConfig, trainer: Trainer, preparation: Preparation | None, training: TrainingConfig
) -> dict[str, Any]:
    """Take the round, and return the algorithm's name and the titles of its results. The user's exceptions pass."""
    settings = config.site_algorithm
    sizes = list[int]()
    try:
        outcome = run_rounds(
            as_algorithm(load(settings)),
            [trainer],
            preparation,
            rounds=1,
            training=training,
            on_query=lambda query: sizes.append(count_of(query)),
        )
    except AlgorithmError as error:
        if error.__cause__ is not None:
            raise
        raise SettingsError(f"{error} (`try` runs one client)") from None
    if sizes:
        answers = f"the answers have {sum(sizes)} integers, the largest {max(sizes)}"
        print(f"queries: {len(sizes)} in round 1; {answers}")  # noqa: T201 - the output of the command
    return {"name": settings.name, "results": [result.title for result in outcome.results]}
