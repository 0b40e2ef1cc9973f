"""Survey the tables of sites that are all in this process, with the functions of a job."""

from collections import defaultdict
from collections.abc import Mapping

from fedjob_protocol._numerics.sums import added
from fedjob_protocol._tables.preparation import Preparation
from fedjob_protocol._tables.summary import Question, SurveyedSite, TableSurvey
from fedjob_workloads._tables.site.trainer import TableTrainer
from fedjob_workloads._tables.survey.pooling import next_question, pool
from fedjob_workloads._tables.survey.totals import pool_totals


def survey_here(trainers: Mapping[str, TableTrainer]) -> tuple[TableSurvey, Preparation | None]:
    """Survey the tables of some sites, by name, and prepare their trainers unless there are errors."""
    sites = _final_answers(trainers)
    first = next(iter(trainers.values()))
    survey, preparation = pool(sites, first.model_name)
    if first.is_totalled and preparation is not None:  # a job would see only the total of the sites' figures
        schemas, sums = zip(*(trainer.figures() for trainer in trainers.values()), strict=True)
        totals, preparation = pool_totals(schemas[0], defaultdict(int, added(sums)), first.model_name)
        survey = survey.model_copy(update={"errors": totals.errors})
    if preparation is None:
        return survey, None
    for trainer in trainers.values():
        trainer.prepare(preparation)
        assert trainer.dataset is not None
        trainer.dataset.test  # noqa: B018 - reports errors in the held-out rows
    sources = {name: trainer.table_source for name, trainer in trainers.items()}
    survey = first.workload_part.compare_sites(sources, survey, preparation)
    return survey, None if survey.errors else preparation


def _final_answers(trainers: Mapping[str, TableTrainer]) -> list[SurveyedSite]:
    """Ask the sites until their answers leave the question unchanged."""
    question = Question()
    while True:
        sites = [
            SurveyedSite(client=client, name=name, summary=trainer.summary(question))
            for client, (name, trainer) in enumerate(trainers.items())
        ]
        following = next_question(sites)
        if following == question:
            return sites
        question = following
