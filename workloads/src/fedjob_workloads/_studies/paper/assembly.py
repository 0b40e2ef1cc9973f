"""Replace the stored result of a study, which has true counts, by the parts of a paper that hide the small ones.

The order matters, because one part could reveal what another hides. Table 1 by arm comes first. The flow of rows, the
table by site and the curves follow from what it shows, the estimates from both tables, and the sentences from all of
them.

``baseline`` is Table 1 by arm, and ``table1`` is Table 1 by site.
"""

from collections.abc import Iterator, Mapping, Sequence
from typing import Any, NamedTuple

from fedjob_operator._report.document import ArmTable, Cell, FittedModel, Metrics, Report, Row, RowFlow, Variable
from fedjob_protocol._records.site_names import site_level
from fedjob_protocol._tables.keys import name_key
from fedjob_workloads._studies.paper.by_arm import arm_table, fixed_variables, hides_figures
from fedjob_workloads._studies.paper.by_site import site_table
from fedjob_workloads._studies.paper.caveats import caveats, conditions
from fedjob_workloads._studies.paper.curves import group_curves
from fedjob_workloads._studies.paper.differences import Counts, without_counts
from fedjob_workloads._studies.paper.document import Paper
from fedjob_workloads._studies.paper.estimates import coefficient, crude_estimates, site_effects, threshold
from fedjob_workloads._studies.paper.flow import further_flow, hides_total, row_flow
from fedjob_workloads._studies.paper.methods import methods, omissions
from fedjob_workloads._studies.paper.passages import with_passages
from fedjob_workloads._studies.paper.topic import Passage
from fedjob_workloads._studies.paper.wording import Wording
from fedjob_workloads._studies.schemas.parameters import StudyParameters
from fedjob_workloads._studies.schemas.result import StudyResult, Survival, TableOne
from fedjob_workloads._tables.formula.tree import SITE


class Analysis(NamedTuple):
    """The report of one model, with what a plan needs to write its Methods."""

    words: Wording
    paper: Paper
    passages: Sequence[Passage]


def shared_content(report: Report, settings: StudyParameters) -> Paper:
    """Return what all models of a study start from, without the stored result and its true counts."""
    fields = {
        "results": None,
        "metrics": Metrics(measured_on="", overall={}, sites={}),
        "derived": {column.alias: column.definition for column in settings.derived} or None,
        "labels": dict(sorted(settings.labels.items())) or None,
        "units": dict(sorted(settings.units.items())) or None,
    }
    return Paper.of(report).model_copy(update=fields)


def failure_warning(reason: str) -> str:
    """Return the warning of a model that has failed."""
    return f"the model could not be fitted: {reason}"


def analysis(report: Paper, words: Wording, hidden: frozenset[Counts] = frozenset()) -> Analysis:
    """Return the report of one model. A further model of a plan may have ``hidden`` kinds of count."""
    min_count = report.min_cell
    names = words.names
    result = words.result
    survival = result.survival or Survival()
    is_further = not words.settings.has_table_one
    site_sizes = {names.site(client): rows for client, rows in words.client_rows.items()}
    tiny_sites = [site for site, rows in site_sizes.items() if rows < min_count]
    failure = None if result.failure is None else names.text(result.failure)
    report = _with_own_survey(report, words)

    main_arms = words.main_report.baseline if words.main_report else None
    arms = without_counts(arm_table(words, min_count), hidden, main_arms)
    events = arms.events.overall.count if arms.events else None
    flow = row_flow(result.flow, events, names, min_count)
    is_total_hidden = not report.project and hides_total(result, min_count)  # a project's other reports have the total
    if is_further:
        flow = further_flow(flow, hidden)
    elif is_total_hidden:
        flow = flow.model_copy(update={"offered": None, "outside_subset": None})
    by_site = tuple(site_table(report, arms, result, names, site_sizes))

    # These columns are not shown, but they still decide which estimates are hidden.
    status_columns = _status_columns(words, arms)
    arm_variables = tuple(variable for variable in arms.variables if variable.name not in status_columns)
    unlisted = status_columns | set(map(names.variable, fixed_variables(words)))  # the subset gives these at each site
    site_variables = tuple(variable for variable in by_site if variable.name not in unlisted)

    has_secure_aggregation = bool(report.omissions)
    fields = {
        "title": words.title,
        "time": words.time,
        "ratio": words.ratio,
        "predictor": words.predictor,
        "outcome": words.event_title or words.outcome_title,
        "time_axis": words.time_axis if words.is_survival else "",
        "conditions": conditions(words),
        "is_weighted": words.settings.propensity is not None,
        "is_further": is_further,
        "is_total_hidden": is_total_hidden,
        "failure": failure,
        "site_count": words.site_count,
        "model": _fitted_model(words, flow),
        "flow": flow,
        "rows": _row_counts(report.rows, flow),
        "table1": site_variables,
        "baseline": arms.model_copy(update={"variables": arm_variables}),
        "omissions": omissions(words) if has_secure_aggregation else None,
        "warnings": (
            *([] if failure is None else [failure_warning(failure)]),
            *map(names.text, result.warnings),
            *_safe_survey_warnings(report.warnings, tiny_sites),
        ),
        "notes": (*map(names.text, result.notes), *_notes_on_rows_without_arm(result, arms, min_count), *report.notes),
        "survival": tuple(group_curves(result, arms, names, min_count)),
        "log_rank": survival.log_rank,
        "proportional_hazards": tuple(map(names.test, survival.proportional_hazards)),
        **_estimate_fields(words, arms, by_site, min_count),
    }
    paper = report.model_copy(update=fields)
    if flow.analysed is None:  # the residual degrees of freedom are the rows less the parameters
        tests = [test.model_copy(update={"residual_degrees_of_freedom": None}) for test in paper.tests or ()]
        paper = paper.model_copy(update={"tests": tuple(tests)})
    paper = paper.model_copy(update={"caveats": tuple(caveats(words, paper))})
    paper, passages = with_passages(words, paper)
    return Analysis(words, paper.model_copy(update={"methods": methods(words, paper, passages)}), passages)


def _has_surveyed_rows(words: Wording) -> bool:
    """Return whether the figures by site describe this model. In a plan, they are of the rows that any model has."""
    if words.result.models and not words.job_results.clearance:
        return sum(site.summary.rows for site in words.job_results.survey.sites) == words.result.flow.analysed
    return words.settings.has_table_one


def _with_own_survey(report: Paper, words: Wording) -> Paper:
    """Leave out the figures by site that describe other rows than those of a plan's main model."""
    if not words.result.models:
        return report
    if _has_surveyed_rows(words):
        own = [variable for variable in report.table1 if name_key(variable.name) in words.selection.surveyed]
        return report.model_copy(update={"table1": tuple(own)})
    note = "there is no table by site, since a further model has rows that the main one lacks"
    notes = report.notes if report.omissions else (note, *report.notes)
    return report.model_copy(update={"table1": (), "rows": (), "notes": notes})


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
    if flow.analysed is None:  # the deviance is the residual variance times the degrees of freedom
        fields -= {"deviance", "null_deviance", "clusters"}
    if words.family.models_subdistribution:  # it has no likelihood
        fields -= {"deviance", "null_deviance"}
    figures = result.regression.model_dump(include=fields, by_alias=False) if result.regression else {}
    return FittedModel(
        name=words.model_name,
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


def _estimate_fields(words: Wording, arms: ArmTable, by_site: Sequence[Variable], min_count: int) -> dict[str, Any]:
    """Return the estimates, but not those that would reveal outcomes that the two tables hide."""
    result = words.result
    names = words.names
    fit = result.regression
    if fit is None:
        return {}
    by = name_key(arms.by or "")
    by_columns = words.selection.by.columns if words.selection.by else frozenset()
    hidden_sites = {name_key(variable.name): variable.hidden_sites for variable in by_site}
    with_hidden_outcome = {site for key in words.formula.outcome.columns for site in hidden_sites.get(key, ())}
    if not _has_surveyed_rows(words):  # any site may have few of this model's outcomes
        with_hidden_outcome = {names.site(update.client) for update in words.job_results.final.contributors}

    # A crude estimate follows from the outcomes at each level of its variable.
    without_crude: set[str] = set()
    if with_hidden_outcome or words.may_have_tiny_site:
        without_crude.add(SITE)
    if hides_figures(arms, (variable for variable in arms.variables if variable.role == "Outcome")):
        without_crude.update((by, words.by or "", *by_columns))
    crude = list(crude_estimates(result, names, _level_sizes(words, by), without_crude, min_count))
    if not words.settings.has_table_one:  # without Table 1, only the cells of the arms are known to be large
        crude = [term for term in crude if name_key(term.column or "") == by]

    # Without covariates, a site's estimate and its error follow from its counts of arms and outcomes.
    has_covariates = any(node.columns - by_columns for node in words.formula.in_terms)
    has_categorical_outcome = bool(result.other_levels) and not words.is_survival
    without_effect: set[str] = set()
    if has_categorical_outcome and not has_covariates:
        without_effect = with_hidden_outcome | hidden_sites.get(by, set())

    return {
        "coefficients": tuple(coefficient(term.parts, term.adjusted, names) for term in fit.coefficients),
        "crude": tuple(crude),
        "thresholds": tuple(threshold(name, effect, names) for name, effect in fit.thresholds.items()),
        "tests": tuple(map(names.test, fit.tests)),
        "site_effects": tuple(site_effects(effects, names, without_effect) for effects in result.heterogeneity),
    }


def _level_sizes(words: Wording, by: str) -> Mapping[str, Mapping[str, int]]:
    """Return the true rows of each level, by the key of a column or else by the text of an expression."""
    baseline = words.result.baseline or TableOne()
    sizes = {}
    for described in baseline.characteristics:
        key = described.column or described.variable
        sizes[key] = dict(zip(described.levels, described.overall.counts, strict=True))
    sizes[SITE] = {site_level(client): rows for client, rows in words.client_rows.items()}
    sizes[by] = {group.level: group.rows for group in baseline.groups}
    sizes[words.by or by] = sizes[by]
    return sizes


def _safe_survey_warnings(warnings: Sequence[str], tiny_sites: Sequence[str]) -> list[str]:
    """Replace the survey's warnings that describe the values of a site with few rows."""
    affected = [site for site in tiny_sites if any(line.startswith(f"{site}: column ") for line in warnings)]
    prefixes = tuple(f"{site}: column " for site in affected)
    kept = [line for line in warnings if not line.startswith(prefixes)]
    if affected:
        kept.append(f"{', '.join(affected)}: warnings that describe only a few rows are left out; see fedjob check")
    return kept


def _notes_on_rows_without_arm(result: StudyResult, arms: ArmTable, min_count: int) -> Iterator[str]:
    baseline = result.baseline or TableOne()
    ungrouped = result.flow.analysed - sum(group.rows for group in baseline.groups)
    if not baseline.groups or not ungrouped:
        return
    note = f"rows with a missing value in {arms.by} count in the model and the totals, but in no group"
    if ungrouped < min_count:
        note += "; they are few, which hides a group unless the subset leaves them out"
    yield note
