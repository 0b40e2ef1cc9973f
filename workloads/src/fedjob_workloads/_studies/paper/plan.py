"""Join the reports of a study's models into one.

Each model gets a report of its own from `assembly`. The main model's report then takes the others in, with an overview,
their warnings, and Methods for all.
"""

from collections.abc import Collection, Iterator, Mapping, Sequence

from pydantic_core import to_jsonable_python

from fedjob_operator._report.document import FittedModel, Report
from fedjob_operator._report.job_results import JobResults
from fedjob_workloads._studies.paper.assembly import Analysis, analysis, failure_warning, shared_content
from fedjob_workloads._studies.paper.differences import ShownCounts
from fedjob_workloads._studies.paper.document import Paper, Place, PlacedExhibit
from fedjob_workloads._studies.paper.methods import methods
from fedjob_workloads._studies.paper.names import Names
from fedjob_workloads._studies.paper.overview import overview
from fedjob_workloads._studies.paper.plan_methods import further_methods
from fedjob_workloads._studies.paper.topics.equation import with_spreads
from fedjob_workloads._studies.paper.topics.overview import OVERVIEW
from fedjob_workloads._studies.paper.wording import Wording
from fedjob_workloads._studies.schemas.parameters import StudyParameters
from fedjob_workloads._studies.schemas.plan import MAIN
from fedjob_workloads._studies.schemas.result import StudyResult
from fedjob_workloads._tables.formula.terms import label


def with_result(report: Report, job_results: JobResults, settings: StudyParameters, result: StudyResult) -> Paper:
    """Return the report of a study, given the ``report`` with the content that all jobs share."""
    common = shared_content(report, settings)
    main = analysis(common, Wording(job_results, settings.main, result, Names(job_results, settings, result)))
    paper = _with_further_models(common, main, settings) if result.models else main.paper
    paper = with_spreads(paper, main.paper)
    variables = _variables(main.words, settings, [paper, *(paper.models or {}).values()])
    return paper.model_copy(update={"warnings": (*paper.warnings, *paper.words.unused(variables))})


def _with_further_models(common: Paper, main: Analysis, settings: StudyParameters) -> Paper:
    job_results = main.words.job_results
    shown = ShownCounts(main.words, main.paper)
    without_survey = common.model_copy(update={"rows": (), "table1": (), "warnings": (), "notes": ()})
    analyses = {MAIN: main}
    models = {}
    for planned in main.words.result.models or ():
        own = settings.plan[planned.name]
        if planned.result is None:
            models[planned.name] = _failed(without_survey, own, main.words, planned.reason or "")
            continue
        result = planned.result.model_copy(update={"failure": planned.reason or planned.result.failure})
        names = Names(job_results, own, result, main=main.words.result)
        earlier = tuple(each.words for each in analyses.values())
        words = Wording(job_results, own, result, names, earlier, main.paper)
        analyses[planned.name] = analysis(without_survey, words, shown.add(words))
        models[planned.name] = with_spreads(analyses[planned.name].paper, main.paper)

    records, exhibits = overview({MAIN: main.paper, **models}, {name: each.words for name, each in analyses.items()})
    placed = [PlacedExhibit(place=Place.OVERVIEW, exhibit=exhibit) for exhibit in exhibits]
    fields = {
        "models": models,
        OVERVIEW.name: to_jsonable_python(records, by_alias=True),
        "exhibits": (*placed, *main.paper.exhibits),
        "warnings": (*main.paper.warnings, *_further_warnings(main.paper, models)),
        "methods": methods(main.words, main.paper, main.passages, list(further_methods(models, analyses))),
    }
    return main.paper.model_copy(update=fields)


def _failed(common: Paper, settings: StudyParameters, main: Wording, reason: str) -> Paper:
    """Return the report of a model without any result."""
    reason = main.names.text(reason)
    model = FittedModel(
        name=settings.model or "",
        formula=settings.formula.text,
        subset=settings.subset.text if settings.subset else None,
        event=None,
        version=main.result.version,
    )
    fields = {"title": "No estimates", "model": model, "failure": reason, "warnings": (failure_warning(reason),)}
    return common.model_copy(update=fields)


def _further_warnings(main: Paper, models: Mapping[str, Paper]) -> Iterator[str]:
    """Yield each warning that the main model lacks, once, with the models that it concerns."""
    concerned: dict[str, list[str]] = {}
    for name, model in models.items():
        for warning in model.warnings:
            if warning not in main.warnings:
                concerned.setdefault(warning, []).append(repr(name))
    for warning, names in concerned.items():
        yield f"{'model' if len(names) == 1 else 'models'} {', '.join(names)}: {warning}"


def _variables(main: Wording, settings: StudyParameters, papers: Sequence[Paper]) -> dict[str, Collection[str] | None]:
    """Return all that may have a label, with its values if Table 1 tells them.

    Only values that the report shows count, since a label that draws no warning would prove that a rare one exists.
    """
    names = [*main.names.columns, *(derived.alias for derived in settings.derived)]
    for selection in settings.selections(main.columns).values():
        names += selection.read | selection.grouping
        names += [label((node,)) for node in selection.variables]
        names += map(label, selection.formula.terms)
    names += [term.column for paper in papers for term in paper.coefficients if term.column]
    values: dict[str, Collection[str] | None] = {}
    for table in filter(None, (paper.baseline for paper in papers)):
        shown = {variable.name: [row.name for row in variable.levels] for variable in table.variables}
        if table.by:
            shown[table.by] = list(table.rows.groups)
        for name, levels in shown.items():
            values[name] = [*(values.get(name) or ()), *levels]
    for paper in papers:
        for name in filter(None, (term.column for term in paper.coefficients if term.level)):
            values[name] = values.get(name) or None  # a number in Table 1 may be a factor in a further model
    return {name: None for name in names if name not in values} | values
