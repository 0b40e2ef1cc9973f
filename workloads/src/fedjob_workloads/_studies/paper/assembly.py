"""Add the result of a formula to a report."""

from collections.abc import Iterator, Mapping, Sequence
from typing import Any

from fedjob_operator._report.document import ArmTable, Cell, FittedModel, Metrics, Report, Row, RowFlow, Variable
from fedjob_operator._report.job_results import JobResults
from fedjob_protocol._formula.tree import SITE
from fedjob_protocol._schemas.study_parameters import StudyParameters
from fedjob_protocol._schemas.study_result import Baseline, StudyResult, Survival, site_level
from fedjob_protocol._tables.keys import name_key
from fedjob_workloads._studies.paper.by_arm import arm_table, has_hidden
from fedjob_workloads._studies.paper.by_site import hidden_sites, site_table
from fedjob_workloads._studies.paper.curves import group_curves
from fedjob_workloads._studies.paper.estimates import coefficient, crude_estimates, site_effects, threshold
from fedjob_workloads._studies.paper.flow import row_flow
from fedjob_workloads._studies.paper.names import Names
from fedjob_workloads._studies.paper.wording import Wording


def with_result(report: Report, study: JobResults, settings: StudyParameters, result: StudyResult) -> Report:
    """Return the report with the parts of a paper in place of the stored result."""
    names, least, survival = Names(study, result), report.min_cell, result.survival or Survival()
    words, arms = Wording(study, settings, result, names), arm_table(result, settings.by, names, least)
    flow = row_flow(result.flow, arms.events.overall.count if arms.events else None, names, least)
    sizes = {names.site(client): rows for client, rows in _site_sizes(study).items()}
    table1 = tuple(site_table(report, arms, result, names, sizes))
    tiny = [site for site, rows in sizes.items() if rows < least]
    # In Surv(time, status == 2), the mean of the codes means nothing. They still decide which estimates are hidden.
    codes = {each.name for each in arms.variables if words.time and each.role == "Outcome" and each.numbers}
    codes -= {names.variable(key) for key in (words.formula.time.columns if words.formula.time else ())}
    parts = {
        "title": words.title,
        "time": words.time,
        "ratio": words.scale[0],
        "predictor": words.scale[1],
        "results": None,
        "metrics": Metrics(measured_on="", overall={}, sites={}),
        "site_count": len(sizes),
        "model": _model(words, flow),
        "flow": flow,
        "rows": _rows(report.rows, flow),
        "table1": tuple(each for each in table1 if each.name not in codes),
        "baseline": arms.model_copy(update={"variables": tuple(at for at in arms.variables if at.name not in codes)}),
        "survival": tuple(group_curves(result, arms, names, least)),
        "log_rank": survival.log_rank,
        "proportional_hazards": survival.proportional_hazards and tuple(map(names.test, survival.proportional_hazards)),
        "omissions": words.omissions if report.omissions else None,
        "warnings": (*map(names.text, result.warnings), *_without_figures(report.warnings, tiny)),
        "notes": (*map(names.text, result.notes), *_notes(result, arms, least), *report.notes),
    }
    report = report.model_copy(update=parts | _estimates(words, arms, table1, least))
    return report.model_copy(update={"caveats": tuple(words.caveats(report)), "methods": words.methods(report)})


def _site_sizes(study: JobResults) -> dict[int, int]:
    """Return the analysed rows of each client that has any."""
    return {each.client: each.examples for each in study.final.contributors if each.examples}


def _model(words: Wording, flow: RowFlow) -> FittedModel:
    result, settings = words.result, words.settings
    # The null deviance follows from the number of events.
    fields = {*FittedModel.model_fields} - ({"null_deviance"} if result.events and flow.events is None else set())
    return FittedModel(
        name=result.model,
        formula=settings.formula.text,
        subset=settings.subset.text if settings.subset else None,
        event=words.event,
        version=result.version,
        **(result.regression.model_dump(include=fields, by_alias=False) if result.regression else {}),
    )


def _rows(surveyed: Sequence[Row], flow: RowFlow) -> tuple[Row, ...]:
    """Return the flow in the shape of the rows by site. Sites tell the rows that they left out only as a sum."""
    sites = surveyed[0].sites if surveyed else {}
    lost = {"Left out: not in the subset": flow.outside_subset, "Left out: missing values": flow.incomplete}
    return (
        Row(name="Analysed", sites=sites, overall=Cell(count=flow.analysed)),
        *(Row(name=name, sites=dict.fromkeys(sites, Cell()), overall=Cell(count=rows)) for name, rows in lost.items()),
    )


def _estimates(words: Wording, arms: ArmTable, table1: Sequence[Variable], least: int) -> dict[str, Any]:
    result, names = words.result, words.names
    if (fit := result.regression) is None:
        return {}
    by, outcome = name_key(arms.by or ""), words.formula.outcome.columns
    lacking = {name_key(each.name): hidden_sites(each) for each in table1}
    sites = {site for key in outcome for site in lacking.get(key, ())}
    lines = (row for each in arms.variables if each.role == "Outcome" for row in (each.numbers, *each.levels))
    hidden = {SITE} if sites else set()
    hidden |= {by} if any(map(has_hidden, filter(None, (arms.rows, arms.events, *lines)))) else set()
    # Without covariates, a site's estimate and its error follow from its table of arms and outcomes.
    is_crude = all(node.columns <= {by} for term in words.formula.terms for node in term)
    sites = sites | lacking.get(by, set()) if is_crude and result.other_levels and not words.time else set()
    return {
        "coefficients": tuple(coefficient(each.parts, each.adjusted, names) for each in fit.coefficients),
        "crude": tuple(crude_estimates(result, names, _level_sizes(words, by), hidden, least)),
        "thresholds": tuple(threshold(name, effect, names) for name, effect in fit.thresholds.items()),
        "tests": tuple(map(names.test, fit.tests)),
        "site_effects": tuple(site_effects(each, names, sites) for each in result.heterogeneity),
    }


def _level_sizes(words: Wording, by: str) -> Mapping[str, Mapping[str, int]]:
    baseline = words.result.baseline or Baseline()
    sizes = {
        each.column or each.variable: dict(zip(each.levels, each.overall.counts, strict=True))
        for each in baseline.characteristics
    }
    sites = {site_level(client): rows for client, rows in _site_sizes(words.study).items()}
    return {**sizes, SITE: sites, by: {group.level: group.rows for group in baseline.groups}}


def _without_figures(warnings: Sequence[str], tiny: Sequence[str]) -> Iterator[str]:
    """Replace the survey's warnings that describe the values of a site with few rows."""
    yield from (line for line in warnings if not line.startswith(tuple(f"{site}: column " for site in tiny)))
    if sites := [site for site in tiny if any(line.startswith(f"{site}: column ") for line in warnings)]:
        yield f"{', '.join(sites)}: warnings that describe only a few rows are left out; see fedjob survey"


def _notes(result: StudyResult, arms: ArmTable, least: int) -> Iterator[str]:
    grouped = sum(group.rows for group in result.baseline.groups) if result.baseline else 0
    if arms.by and (others := result.flow.analysed - grouped):
        remedy = "; they are few, which hides a group unless the subset leaves them out" * (others < least)
        yield f"rows with a gap in {arms.by} count in the model and the totals, but in no group{remedy}"
