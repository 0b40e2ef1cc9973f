"""Run round 1 of an algorithm that has code for the sites, for ``fedjob try``.

One client answers, and the aggregator's part runs in the same process.
"""

# ruff: noqa: T201 - a command that prints its results

from typing import Any

from fedjob_client._lifecycle.loaded import Loaded
from fedjob_client._training.simulation import run_rounds
from fedjob_client.errors import SettingsError
from fedjob_protocol._steps.averaging import as_algorithm
from fedjob_protocol._steps.loading import load
from fedjob_protocol._steps.query_format import count_of
from fedjob_protocol._tables.preparation import Preparation
from fedjob_protocol.algorithms import AlgorithmError
from fedjob_protocol.training import TrainingConfig


def first_round(preparation: Preparation | None, training: TrainingConfig, job: Loaded) -> dict[str, Any]:
    """Run the round, and return the algorithm's name and the titles of its results."""
    if job.table is not None and (trial := job.table.trial_round()):
        print(trial.line)
        return trial.results
    settings = job.config.site_algorithm
    answer_sizes = list[int]()
    try:
        outcome = run_rounds(
            as_algorithm(load(settings)),
            [job.trainer],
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
        print(f"queries: {len(answer_sizes)} in round 1; {answers}")
    titles = [result.title for result in outcome.results]
    print(f"algorithm: {settings.name} took round 1 with this client alone; results: {', '.join(titles) or 'none'}")
    return {"name": settings.name, "results": titles}
