"""Test an algorithm or a strategy without processes, with the survey, the steps and the exact sums of a job.

The *survey* compares the columns of the sites' tables before round 1. Its result is the *preparation*: the encoding and
scaling that all sites use.
"""

from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, cast

from fedjob_client._datasets.disclosure import OWN_CLIENT, Disclosure
from fedjob_client._lifecycle.workload import tables_part
from fedjob_client._training.simulation import Simulation, has_ended, run_rounds
from fedjob_client.errors import DataError, RefusedError, SettingsError, TrainerError
from fedjob_protocol._steps.averaging import as_algorithm
from fedjob_protocol.aggregator_api import Weighting
from fedjob_protocol.algorithms import Algorithm, AlgorithmError, DisclosureError
from fedjob_protocol.strategies._fedavg import FedProx
from fedjob_protocol.strategies.strategy import Strategy
from fedjob_protocol.training import TrainingConfig

__all__ = ["Simulation", "simulate"]


def simulate(  # noqa: PLR0913 - the fields of a manifest
    algorithm: Algorithm | Strategy,
    sites: Mapping[str, Any] | Sequence[Any],
    *,
    rounds: int = 100,
    model: str = "none",
    parameters: Mapping[str, Any] | None = None,
    statistics: Mapping[str, Any] | None = None,
    training: Mapping[str, Any] | None = None,
    weighting: str = "Examples",
    seed: int = 0,
    participants: Callable[[int], Iterable[int]] | None = None,
) -> Simulation:
    """Run an algorithm in this process, and return its last ``state``, its ``results`` and the survey's ``warnings``.

    Unlike in a job, nothing is evaluated, the weight of a large site is not limited, and trainers are not reset between
    calls.

    Args:
        algorithm: An instance of the algorithm or strategy, not the class.
        sites: A list, or a dict by name. Either all are tables (a file, a dict of columns, or a DataFrame of pandas),
            or all are instances of trainers. In columns, ``None`` and NaN are missing values.
        rounds: As ``spec.rounds``.
        model: For tables: the name of a built-in model.
        parameters: For tables: ``spec.data.parameters``.
        statistics: For tables: this part of every site's policy, such as ``{"minCell": 10}``. By default the sites
            are the job's own clients, which refuse nothing.
        training: ``spec.training``, without a schedule.
        weighting: As ``spec.strategy.weighting``.
        seed: As ``spec.seed``.
        participants: Returns the positions of the sites that take part in a round. By default all do.

    Raises:
        DisclosureError: A site refuses.
        AlgorithmError: The algorithm or a trainer fails, or it has no result within ``rounds``.
        ClientError: The tables or the settings cannot be used.
    """
    if isinstance(argument := cast("object", algorithm), type):
        raise SettingsError(f"simulate got the class {argument.__name__}; pass an instance, with its parameters")
    fixed_settings = {"seed": seed} | ({"proximal_mu": algorithm.mu} if isinstance(algorithm, FedProx) else {})
    config = TrainingConfig.model_validate({**(training or {}), **fixed_settings})
    algorithm = as_algorithm(algorithm)
    named = (
        dict(sites) if isinstance(sites, Mapping) else {f"site-{position}": site for position, site in enumerate(sites)}
    )
    are_trainers = [callable(getattr(site, "train", None)) for site in named.values()]
    are_tables = not any(are_trainers)
    is_mixed = any(are_trainers) and not all(are_trainers)
    if not named or is_mixed or rounds < 1:
        raise SettingsError("simulate needs at least one round and one site, and either only tables or only trainers")
    if participants and algorithm.traits.needs_all_sites:
        raise SettingsError("participants: the algorithm has the trait needs_all_sites; remove one of them")
    preparation = None
    warnings = tuple[str, ...]()
    try:
        with TemporaryDirectory(prefix="fedjob-tables-") as folder:
            if are_tables:
                limits = OWN_CLIENT if statistics is None else Disclosure.model_validate(statistics)
                tables = tables_part()
                named = tables.simulated_sites(algorithm, named, model, parameters or {}, limits, Path(folder))
                survey, preparation = tables.survey(named)
                if preparation is None:
                    raise DataError(". ".join(survey.errors))
                warnings = survey.warnings
            end = run_rounds(
                algorithm,
                [*named.values()],
                preparation,
                rounds=rounds,
                training=config,
                weighting=Weighting(weighting),
                participants=participants,
            )
    except RefusedError as error:
        raise DisclosureError(str(error)) from error
    except TrainerError as error:
        raise AlgorithmError(str(error)) from error
    if algorithm.traits.stops_itself and not has_ended(end.state):
        raise AlgorithmError(f"no result after {rounds} rounds; allow more, or end with state.complete()")
    return replace(end, warnings=warnings)
