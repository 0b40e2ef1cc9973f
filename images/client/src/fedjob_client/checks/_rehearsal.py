"""The steps of a job on tables in one process, for `fedjob survey`, `init`, `try` and `fedjob-client check`.

As a program, it reads a `Request` from standard input and prints a `Result`, or exits with one line on standard error.
"""

import sys
from collections import defaultdict
from collections.abc import Mapping
from contextlib import redirect_stdout
from typing import Final

from fedjob_client.errors import ClientError, DataError
from fedjob_client.local._simulation import run_rounds
from fedjob_client.program.service import load_job
from fedjob_client.settings import Settings
from fedjob_client.tables.trainer import TableTrainer
from fedjob_client.trainer import Trainer
from fedjob_protocol._models import model_traits
from fedjob_protocol.algorithms import AlgorithmError
from fedjob_protocol.config import ClientConfig
from fedjob_protocol.strategies.newton import Newton
from fedjob_protocol.sums import added
from fedjob_protocol.tables.fit import Fit
from fedjob_protocol.tables.pooling import next_question, pool
from fedjob_protocol.tables.preparation import Preparation
from fedjob_protocol.tables.summary import Question, SiteSummary, SurveyedSite, TableSurvey
from fedjob_protocol.tables.totals import pool_totals
from fedjob_protocol.wire import Message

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
    return survey, preparation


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
    for config in request.clients:
        trainer = load_job(config.model_copy(update={"newton": config.newton or request.fits}), Settings()).trainer
        if not isinstance(trainer, TableTrainer):
            raise DataError(f"{config.group} has the data set {config.data.name}; a survey needs table")
        trainers[config.group if groups.count(config.group) == 1 else config.name] = trainer
    survey, preparation = survey_here(trainers)
    fit = fit_here(trainers, preparation, Newton()) if request.fits and preparation else None
    return Result(survey=survey, preparation=preparation, fit=fit)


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
