"""The steps of a job on tables in one process, for `fedjob survey`, `init`, `try` and `fedjob-client check`.

As a program, it reads a `Request` from standard input and prints a `Result`, or exits with one line on standard error.
"""

import sys
from collections import defaultdict
from collections.abc import Iterable, Mapping
from contextlib import redirect_stdout
from typing import Final

from pydantic import Field

from fedjob_client._checks.proposals import proposed_ignore, proposed_roles
from fedjob_client._datasets.shared import SharedData
from fedjob_client._program.loading import JobLoader
from fedjob_client._program.service import load_job
from fedjob_client._tables.trainer import TableTrainer
from fedjob_client._training.simulation import run_rounds
from fedjob_client.errors import ClientError, DataError
from fedjob_client.settings import Settings
from fedjob_client.trainer import Trainer
from fedjob_protocol._codes.routes import __version__
from fedjob_protocol._numerics.sums import added
from fedjob_protocol._registry.model_traits import model_traits
from fedjob_protocol._schemas.study_result import StudyResult, with_site_names
from fedjob_protocol._statistics.interface import with_findings
from fedjob_protocol._survey.pooling import next_question, pool
from fedjob_protocol._survey.totals import pool_totals
from fedjob_protocol._tables.fit import Fit
from fedjob_protocol._tables.preparation import Preparation
from fedjob_protocol._tables.summary import Question, SiteSummary, SurveyedSite, TableSurvey
from fedjob_protocol.algorithms import AlgorithmError
from fedjob_protocol.config import ClientConfig
from fedjob_protocol.strategies._newton import Newton
from fedjob_protocol.wire import MAX_MESSAGE, Message
from fedjob_workloads._studies.algorithm import Study
from fedjob_workloads._studies.design.census import Census
from fedjob_workloads._studies.design.flow import FlowSection
from fedjob_workloads._studies.inputs.findings import plain_findings
from fedjob_workloads._studies.inputs.statistics import InputSurvey
from fedjob_workloads._studies.plan import CENSUS, Plan
from fedjob_workloads._studies.site.outline import site_outline
from fedjob_workloads._studies.site.table import StudyTable
from fedjob_workloads._studies.task import within

MAX_STEPS: Final = 40


class Request(Message):
    """The clients of a job."""

    clients: tuple[ClientConfig, ...]
    fits: bool = False
    """Also try Newton's method, without a penalty."""


class Result(Message):
    """Result of a survey without a job."""

    survey: TableSurvey
    preparation: Preparation | None
    fit: Fit | None = None
    census: StudyResult | None = None
    proposals: dict[str, dict[str, str]] = Field(default={})
    """By client group: the columns that seem to be its ``group`` and its ``split``."""
    personal: dict[str, str] = Field(default={})
    """By key: the content of each column that seems to be personal at some site, and that the job does not name."""


class _Sites:
    """Loads the clients of a job. Those of a pretrained model verify and load its base once, as on a host."""

    def __init__(self) -> None:
        self._pretrained: JobLoader | None = None

    def load(self, config: ClientConfig) -> Trainer:
        if config.trainer or not model_traits(config.model.name).data_set:
            return load_job(config, Settings()).trainer
        first = self._pretrained
        self._pretrained = first.for_data_of(config) if first else JobLoader(config, Settings(), SharedData())
        return self._pretrained.load(config).trainer


def survey_here(trainers: Mapping[str, TableTrainer]) -> tuple[TableSurvey, Preparation | None]:
    """Survey the tables of some sites, by name, and prepare their trainers unless there are errors."""
    question, asked = Question(), None
    while question != asked:
        named = enumerate(trainers.items())
        sites = [SurveyedSite(client=at, name=name, summary=each.summary(question)) for at, (name, each) in named]
        question, asked = next_question(sites), question
    first = next(iter(trainers.values()))
    survey, preparation = pool(sites, first.model_name)
    if first.is_totalled and preparation is not None:
        blanks, parts = zip(*(each.figures() for each in trainers.values()), strict=True)
        totals, preparation = pool_totals(blanks[0], defaultdict(int, added(parts)), first.model_name)
        survey = survey.model_copy(update={"errors": totals.errors})
    if preparation is not None:
        for trainer in trainers.values():
            trainer.prepare(preparation)
            assert trainer.dataset is not None
            trainer.dataset.test  # noqa: B018 - reports errors in the held-out rows
        survey = _with_compared_inputs(survey, preparation, trainers)
    return survey, preparation


def _with_compared_inputs(
    survey: TableSurvey, preparation: Preparation, trainers: Mapping[str, TableTrainer]
) -> TableSurvey:
    """Add the findings about the subset, dates and computed terms of a study."""
    first = next(iter(trainers.values())).site
    if not isinstance(first, StudyTable):
        return survey
    question = InputSurvey(study=first.frame.selection.parameters).question_after(survey, preparation)
    if question is None:
        return survey
    outlines = {name: site_outline(each.site, question.inputs, each.limits) for name, each in trainers.items()}
    return with_findings(survey, InputSurvey.purpose, plain_findings(question.inputs, outlines))


def fit_here(trainers: Mapping[str, TableTrainer], preparation: Preparation, strategy: Newton) -> Fit:
    """Take Newton's steps over prepared trainers."""
    fit = run_rounds(strategy, [*trainers.values()], preparation, rounds=MAX_STEPS).state.fit
    assert fit is not None
    return fit


def rehearse(trainer: Trainer) -> SiteSummary | None:
    """Return what a site would tell; ``None`` if it has no table.

    Raises:
        ClientError: The job would fail, whatever the other sites have.
    """
    if not isinstance(trainer, TableTrainer):
        return None
    summary, site = trainer.summary(Question()), trainer.site
    labels = {*site.train.outcome.levels, *site.test.outcome.levels}
    if model_traits(trainer.model_name).is_binary and len(labels) > 2:
        found = f"the label {site.train.label.name!r} has {len(labels)} values: {', '.join(sorted(labels)[:8])}"
        raise DataError(
            f"model {trainer.model_name}: {found}; list those that count as yes in data.parameters.positive"
        )
    survey, _ = survey_here({"this site": trainer})
    # Other sites may have the classes that this one lacks.
    if errors := [error for error in survey.errors if error.startswith("column ")]:
        raise DataError(errors[0])
    return summary


def run(request: Request) -> Result:
    """Survey the clients of a job."""
    trainers, groups = {}, [config.group for config in request.clients]
    load = _Sites().load
    proposals = {}
    personal: dict[str, str] = {}
    for config in request.clients:
        name = config.group if groups.count(config.group) == 1 else config.name
        try:
            trainer = load(config.model_copy(update={"newton": config.newton or request.fits}))
        except ClientError as error:
            if config.algorithm is None or str(config.data.path) in str(error):
                raise
            raise DataError(f"{name}: {error}") from error
        if not isinstance(trainer, TableTrainer):
            raise DataError(f"{config.group} has the data set {config.data.name}; a survey needs table")
        trainers[name] = trainer
        if config.group not in proposals:
            proposals[config.group] = proposed_roles(trainer.site)
            personal |= proposed_ignore(trainer.site)
    return _surveyed(request, trainers).model_copy(update={"proposals": proposals, "personal": personal})


def _surveyed(request: Request, trainers: Mapping[str, TableTrainer]) -> Result:
    survey, preparation = survey_here(trainers)
    if preparation and preparation.design.has_formula:
        study = Study.model_validate(request.clients[0].site_algorithm.parameters)
        return _with_census(study, trainers, survey, preparation)
    fit = fit_here(trainers, preparation, Newton()) if request.fits and preparation else None
    return Result(survey=survey, preparation=preparation, fit=fit)


def _with_census(
    study: Study, trainers: Mapping[str, TableTrainer], survey: TableSurvey, preparation: Preparation
) -> Result:
    """Take the first round of a study, which checks the formula against all rows and fits nothing."""

    def named(lines: Iterable[str]) -> tuple[str, ...]:
        return tuple(with_site_names(line, [*trainers].__getitem__)[:MAX_MESSAGE] for line in lines)

    try:
        state = run_rounds(study, [*trainers.values()], preparation, rounds=1).state
    except (AlgorithmError, ClientError) as error:
        return Result(survey=survey.model_copy(update={"errors": named([str(error)])}), preparation=None)
    census = Census(study.selection(feature.key for feature in preparation.features), preparation)
    flow = FlowSection(Plan(census, {CENSUS: within(state.arrays, CENSUS)}))
    survey = survey.model_copy(update={"warnings": (*survey.warnings, *named(flow.warnings()))})
    return Result(survey=survey, preparation=preparation, census=StudyResult(version=__version__, **flow.results()))


def main() -> None:
    """Run the program."""
    try:
        with redirect_stdout(sys.stderr):
            result = run(Request.model_validate_json(sys.stdin.buffer.read()))
    except (ClientError, AlgorithmError) as error:
        sys.exit(str(error))
    sys.stdout.write(result.model_dump_json(by_alias=True, ensure_ascii=True))


if __name__ == "__main__":
    main()
