"""Run round 1 of an algorithm that has code for the sites, for ``fedjob try``.

One client answers, and the aggregator's part runs in the same process.
"""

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
    """Run the round, and return the algorithm's name and the titles of its results."""
    settings = config.site_algorithm
    answer_sizes = list[int]()
    try:
        outcome = run_rounds(
            as_algorithm(load(settings)),
            [trainer],
            preparation,
            rounds=1,
            training=training,
            on_query=lambda query: answer_sizes.append(count_of(query)),
        )
    except AlgorithmError as error:
        if error.__cause__ is not None:  # the user's code has raised, and its traceback should be shown
            raise
        raise SettingsError(f"{error} (`try` runs one client)") from None
    if answer_sizes:
        answers = f"the answers have {sum(answer_sizes)} integers, the largest {max(answer_sizes)}"
        print(f"queries: {len(answer_sizes)} in round 1; {answers}")  # noqa: T201 - the output of the command
    return {"name": settings.name, "results": [result.title for result in outcome.results]}
