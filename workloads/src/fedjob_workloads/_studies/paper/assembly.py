"""Replace the stored result of a study, which has true counts, by the parts of a paper that hide the small ones.

The order matters, because one part could reveal what another hides. Table 1 by arm comes first; an *arm* is a group
of rows with one value of the column ``by``. The flow of rows, the table by site and the curves follow from what it
shows, the estimates from both tables, and the sentences from all of them.

A *small* count is above 0 and below ``min_count``. A *crude* estimate is from one variable alone. A column's *key* is
its normalised name. ``baseline`` is Table 1 by arm, and ``table1`` is Table 1 by site.
"""

from collections.abc import Iterator, Mapping, Sequence
from typing import Any

from fedjob_operator._report.document import ArmTable, Cell, FittedModel, Metrics, Report, Row, RowFlow, Variable
from fedjob_operator._report.job_results import JobResults
from fedjob_protocol._formula.tree import SITE
from fedjob_protocol._schemas.study_parameters import StudyParameters
from fedjob_protocol._schemas.study_result import StudyResult, Survival, TableOne, site_level
from fedjob_protocol._statistics.comparison import may_compare
from fedjob_protocol._survey.warnings import DEPENDENT_ROWS
from fedjob_protocol._tables.keys import name_key
from fedjob_workloads._studies.paper.by_arm import arm_table, has_hidden
from fedjob_workloads._studies.paper.by_site import site_table
from fedjob_workloads._studies.paper.caveats import caveats
from fedjob_workloads._studies.paper.curves import group_curves
from fedjob_workloads._studies.paper.document import Paper
from fedjob_workloads._studies.paper.estimates import coefficient, crude_estimates, site_effects, threshold
from fedjob_workloads._studies.paper.flow import row_flow
from fedjob_workloads._studies.paper.methods import methods, omissions
from fedjob_workloads._studies.paper.names import Names
from fedjob_workloads._studies.paper.passages import with_passages
from fedjob_workloads._studies.paper.wording import Wording


def with_result(report: Report, job_results: JobResults, settings: StudyParameters, result: StudyResult) -> Report:
    """Return the report of a study, given the ``report`` with the content that all jobs share."""
    min_count = report.min_cell
    names = Names(job_results, result)
    words = Wording(job_results, settings, result, names)
    site_sizes = {names.site(client): rows for client, rows in _client_sizes(job_results).items()}
    tiny_sites = [site for site, rows in site_sizes.items() if rows < min_count]

    arms = arm_table(result, settings.by, names, min_count)
    events = arms.events.overall.count if arms.events else None
    flow = row_flow(result.flow, events, names, min_count)
    by_site = tuple(site_table(report, arms, result, names, site_sizes))

    # These columns are not shown, but they still decide which estimates are hidden.
    status_columns = _status_columns(words, arms)
    arm_variables = tuple(variable for variable in arms.variables if variable.name not in status_columns)
    site_variables = tuple(variable for variable in by_site if variable.name not in status_columns)

    has_secure_aggregation = bool(report.omissions)
    fields = {
        "title": words.title,
        "time": words.time,
        "ratio": words.ratio,
        "predictor": words.predictor,
        "results": None,
        "metrics": Metrics(measured_on="", overall={}, sites={}),
        "site_count": result.flow.sites or len(site_sizes),
        "model": _fitted_model(words, flow),
        "flow": flow,
        "rows": _row_counts(report.rows, flow),
        "table1": site_variables,
        "baseline": arms.model_copy(update={"variables": arm_variables}),
        "omissions": omissions(words) if has_secure_aggregation else None,
        "warnings": (
            *map(names.text, result.warnings),
            *_dependent_rows(words),
            *_safe_survey_warnings(report.warnings, tiny_sites),
        ),
        "notes": (*map(names.text, result.notes), *_notes_on_rows_without_arm(result, arms, min_count), *report.notes),
        **_survival_fields(result, arms, names, min_count),
        **_estimate_fields(words, arms, by_site, min_count),
    }
    paper = Paper.of(report).model_copy(update=fields)
    paper = paper.model_copy(update={"caveats": tuple(caveats(words, paper))})
    paper, passages = with_passages(words, paper)
    return paper.model_copy(update={"methods": methods(words, paper, passages)})


def _client_sizes(job_results: JobResults) -> dict[int, int]:
    """Return the analysed rows of each client that has any. The sites of a project keep these numbers."""
    if job_results.clearance:
        return {}
    return {update.client: update.examples for update in job_results.final.contributors if update.examples}


def _status_columns(words: Wording, arms: ArmTable) -> set[str]:
    """Return the names of columns such as ``status`` in ``Surv(time, status == 2)``, whose mean means nothing."""
    if words.formula.time is None:
        return set()
    outcomes = {variable.name for variable in arms.variables if variable.role == "Outcome" and variable.numbers}
    times = {words.names.variable(key) for key in words.formula.time.columns}
    return outcomes - times


def _fitted_model(words: Wording, flow: RowFlow) -> FittedModel:
    result = words.result
    settings = words.settings
    fields = set(FittedModel.model_fields)
    are_events_hidden = bool(result.events) and flow.events is None
    are_sites_hidden = words.formula.has_site_intercepts and words.job_results.clearance is not None
    if are_events_hidden or are_sites_hidden:  # the events would follow from the deviance of the model without terms
        fields.remove("null_deviance")
    figures = result.regression.model_dump(include=fields, by_alias=False) if result.regression else {}
    return FittedModel(
        name=result.model,
        formula=settings.formula.text,
        subset=settings.subset.text if settings.subset else None,
        event=words.event,
        version=result.version,
        **figures,
    )


def _row_counts(surveyed: Sequence[Row], flow: RowFlow) -> tuple[Row, ...]:
    """Return the flow in the shape of the rows by site. Sites send the rows that they left out only as a sum."""
    # The survey of the sites' files has seen only the analysed rows, and its first line counts them.
    analysed = surveyed[0].sites if surveyed else {}
    unknown = dict.fromkeys(analysed, Cell())
    return (
        Row(name="Analysed", sites=analysed, overall=Cell(count=flow.analysed)),
        Row(name="Left out: not in the subset", sites=unknown, overall=Cell(count=flow.outside_subset)),
        Row(name="Left out: missing values", sites=unknown, overall=Cell(count=flow.incomplete)),
    )


def _survival_fields(result: StudyResult, arms: ArmTable, names: Names, min_count: int) -> dict[str, Any]:
    survival = result.survival or Survival()
    proportional_hazards = survival.proportional_hazards
    if proportional_hazards:
        proportional_hazards = tuple(map(names.test, proportional_hazards))
    return {
        "survival": tuple(group_curves(result, arms, names, min_count)),
        "log_rank": survival.log_rank,
        "proportional_hazards": proportional_hazards,
    }


def _estimate_fields(words: Wording, arms: ArmTable, by_site: Sequence[Variable], min_count: int) -> dict[str, Any]:
    """Return the estimates, but not those that would reveal outcomes that the two tables hide."""
    result = words.result
    names = words.names
    fit = result.regression
    if fit is None:
        return {}
    by = name_key(arms.by or "")
    hidden_sites = {name_key(variable.name): variable.hidden_sites for variable in by_site}
    with_hidden_outcome = {site for key in words.formula.outcome.columns for site in hidden_sites.get(key, ())}

    # A crude estimate follows from the outcomes at each level of its variable.
    without_crude = set()
    clearance = words.job_results.clearance
    if with_hidden_outcome or (clearance and clearance.is_exception):  # an exception may allow a tiny site
        without_crude.add(SITE)
    if _hides_outcomes(arms):
        without_crude.add(by)

    # Without covariates, a site's estimate and its error follow from its counts of arms and outcomes.
    has_covariates = any(node.columns - {by} for term in words.formula.terms for node in term)
    has_categorical_outcome = bool(result.other_levels) and not words.is_survival
    without_effect: set[str] = set()
    if has_categorical_outcome and not has_covariates:
        without_effect = with_hidden_outcome | hidden_sites.get(by, set())

    return {
        "coefficients": tuple(coefficient(term.parts, term.adjusted, names) for term in fit.coefficients),
        "crude": tuple(crude_estimates(result, names, _level_sizes(words, by), without_crude, min_count)),
        "thresholds": tuple(threshold(name, effect, names) for name, effect in fit.thresholds.items()),
        "tests": tuple(map(names.test, fit.tests)),
        "site_effects": tuple(site_effects(effects, names, without_effect) for effects in result.heterogeneity),
    }


def _hides_outcomes(arms: ArmTable) -> bool:
    """Return whether the table by arm hides a size, a count of events, or a figure of the outcome."""
    rows = [arms.rows, arms.events]
    for variable in arms.variables:
        if variable.role == "Outcome":
            rows += [variable.numbers, *variable.levels]
    return any(has_hidden(row) for row in rows if row is not None)


def _level_sizes(words: Wording, by: str) -> Mapping[str, Mapping[str, int]]:
    """Return the true rows of each level, by the key of a column or else by the text of an expression."""
    baseline = words.result.baseline or TableOne()
    sizes = {}
    for described in baseline.characteristics:
        key = described.column or described.variable
        sizes[key] = dict(zip(described.levels, described.overall.counts, strict=True))
    sizes[SITE] = {site_level(client): rows for client, rows in _client_sizes(words.job_results).items()}
    sizes[by] = {group.level: group.rows for group in baseline.groups}
    return sizes


def _dependent_rows(words: Wording) -> Iterator[str]:
    """Warn of patients with several rows in a part of a project's sample, where sites raise no flag for that."""
    results = words.job_results
    allows_for_them = words.formula.cluster is not None or words.formula.start is not None
    if results.has_dependent_rows and not allows_for_them and not may_compare(results.survey.sites[0].summary):
        yield DEPENDENT_ROWS


def _safe_survey_warnings(warnings: Sequence[str], tiny_sites: Sequence[str]) -> list[str]:
    """Replace the survey's warnings that describe the values of a site with few rows."""
    kept = list(warnings)
    affected = []
    for site in tiny_sites:
        prefix = f"{site}: column "
        if any(line.startswith(prefix) for line in warnings):
            affected.append(site)
            kept = [line for line in kept if not line.startswith(prefix)]
    if affected:
        kept.append(f"{', '.join(affected)}: warnings that describe only a few rows are left out; see fedjob survey")
    return kept


def _notes_on_rows_without_arm(result: StudyResult, arms: ArmTable, min_count: int) -> Iterator[str]:
    baseline = result.baseline or TableOne()
    ungrouped = result.flow.analysed - sum(group.rows for group in baseline.groups)
    if not arms.by or not ungrouped:
        return
    note = f"rows with a gap in {arms.by} count in the model and the totals, but in no group"
    if ungrouped < min_count:
        note += "; they are few, which hides a group unless the subset leaves them out"
    yield note
