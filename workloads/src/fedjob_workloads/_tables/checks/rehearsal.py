"""Survey the tables of a job in one process, for `fedjob survey`, `init`, `try` and `fedjob-client check`.

The same functions as in a job run here, without operator or network.

`main` reads a `Request` from standard input, and prints a `Rehearsal` or one line on standard error.
"""

import sys
from collections.abc import Mapping
from contextlib import redirect_stdout
from typing import Final

from fedjob_client._datasets.shared import SharedData
from fedjob_client._files.folders import in_copy, trial_folder
from fedjob_client._lifecycle.loaded import Loaded
from fedjob_client._program.data_info import data_info
from fedjob_client._program.loading import JobLoader
from fedjob_client._training.simulation import run_rounds
from fedjob_client.errors import ClientError, DataError
from fedjob_client.settings import Settings
from fedjob_client.trainer import Trainer
from fedjob_protocol._messages.group_data import copied
from fedjob_protocol._registry.model_traits import model_traits
from fedjob_protocol._tables.fit import Fit
from fedjob_protocol._tables.preparation import Preparation
from fedjob_protocol._tables.summary import Question, SiteSummary
from fedjob_protocol.algorithms import Algorithm, AlgorithmError, State
from fedjob_protocol.config import ClientConfig
from fedjob_protocol.wire import Message
from fedjob_workloads._tables.checks.local_survey import survey_here
from fedjob_workloads._tables.checks.proposals import proposed_ignore, proposed_roles
from fedjob_workloads._tables.newton.strategy import Newton
from fedjob_workloads._tables.schemas.rehearsal import Rehearsal
from fedjob_workloads._tables.site.trainer import TableTrainer
from fedjob_workloads._tables.site.without_pandas import hide_pandas
from fedjob_workloads._tables.site.workload import trainer_part_of

MAX_STEPS: Final = 40


class Request(Message):
    """The clients of a job."""

    clients: tuple[ClientConfig, ...]
    fits: bool = False
    """Also try Newton's method, without a penalty."""


class _ClientLoader:
    """Loads the clients of a job. If its model has files to fetch and verify, they share them, as on a host."""

    def __init__(self) -> None:
        self._shared_loader: JobLoader | None = None

    def load(self, config: ClientConfig) -> Loaded:
        if not trainer_part_of(config).has_costly_factory:
            return JobLoader(config, Settings()).load(config)
        if self._shared_loader is None:
            self._shared_loader = JobLoader(config, Settings(), SharedData())
        else:
            self._shared_loader = self._shared_loader.for_data_of(config)
        return self._shared_loader.load(config)


def fit_here(trainers: Mapping[str, TableTrainer], preparation: Preparation, strategy: Newton) -> Fit:
    """Take Newton's steps over prepared trainers."""
    fit = run_rounds(strategy, [*trainers.values()], preparation, rounds=MAX_STEPS).state.fit
    assert fit is not None
    return fit


def rehearse(table: Trainer) -> SiteSummary | None:
    """Return the summary that a site would send; ``None`` if it has no table.

    Raises:
        ClientError: The job would fail, whatever the other sites have.
    """
    if not isinstance(table, TableTrainer):
        return None
    summary = table.summary(Question())
    site = table.site
    labels = {*site.train.outcome.levels, *site.test.outcome.levels}
    if model_traits(table.model_name).is_binary and len(labels) > 2:
        problem = f"the label {site.train.label.name!r} has {len(labels)} values: {', '.join(sorted(labels)[:8])}"
        raise DataError(
            f"model {table.model_name}: {problem}; list those that count as yes in data.parameters.positive"
        )
    survey, _ = survey_here({"this site": table})
    for error in survey.errors:
        is_about_a_column = error.removeprefix("this site: ").startswith("column ")
        if is_about_a_column:  # other errors may vanish in a job, such as for a class that only other sites have
            raise DataError(error)
    return summary


def run(request: Request) -> Rehearsal:
    """Survey the clients of a job."""
    groups = [config.group for config in request.clients]
    loader = _ClientLoader()
    trainers = {}
    proposals = {}
    personal: dict[str, str] = {}
    owners: dict[str, str] = {}
    for config in request.clients:
        name = config.group if groups.count(config.group) == 1 else config.name
        try:
            loaded = loader.load(config.model_copy(update={"newton": config.newton or request.fits}))
        except ClientError as error:
            names_its_file = str(config.data.path) in str(error)
            if config.algorithm is None or names_its_file:
                raise
            raise DataError(f"{name}: {error}") from error
        table = loaded.trainer
        if not isinstance(table, TableTrainer):
            raise DataError(f"{config.group} has the data set {config.data.name}; a data check needs table")
        trainers[name] = table
        if digest := data_info(loaded).get("rows_digest"):
            first = owners.setdefault(digest, name)
            if first != name and not config.trainer:  # a user's trainer may take its own part of the files
                raise DataError(copied(first, name))
        if config.group not in proposals:
            proposals[config.group] = proposed_roles(table.site)
            personal |= proposed_ignore(table.site)
    return _surveyed(request, trainers).model_copy(update={"proposals": proposals, "personal": personal})


def _surveyed(request: Request, trainers: Mapping[str, TableTrainer]) -> Rehearsal:
    """Run the survey, and then the workload's further check or the requested fit."""
    survey, preparation = survey_here(trainers)
    if preparation is None:
        return Rehearsal(survey=survey)

    def run_first_rounds(algorithm: Algorithm, rounds: int) -> State:
        return run_rounds(algorithm, [*trainers.values()], preparation, rounds=rounds).state

    config = request.clients[0]
    part = next(iter(trainers.values())).workload_part
    rehearsal = part.rehearse(config, list(trainers), survey, preparation, run_first_rounds)
    if rehearsal is not None:
        return rehearsal
    fit = fit_here(trainers, preparation, Newton()) if request.fits else None
    return Rehearsal(survey=survey, preparation=preparation, fit=fit)


def main() -> None:
    """Run the program."""
    try:
        with redirect_stdout(sys.stderr):
            request = Request.model_validate_json(sys.stdin.buffer.read())
            hide_pandas(*request.clients)
            with trial_folder(*request.clients):
                result = run(request.model_copy(update={"clients": tuple(map(in_copy, request.clients))}))
    except (ClientError, AlgorithmError) as error:
        sys.exit(str(error))
    sys.stdout.write(result.model_dump_json(by_alias=True, ensure_ascii=True))
