"""Count the rows at each stage of a study for its report, without the counts below ``min_count``.

The analysed rows are always shown. So if few rows leave at some stage, the counts of the earlier stages are hidden too.
"""

from fedjob_operator._report.document import RowFlow
from fedjob_operator._report.suppression import is_small, shown_causes
from fedjob_workloads._studies.paper.differences import Counts
from fedjob_workloads._studies.paper.names import Names
from fedjob_workloads._studies.schemas.result import Flow, StudyResult


def row_flow(flow: Flow, events: int | None, names: Names, min_count: int) -> RowFlow:
    """Return the flow with ``None`` for each hidden count; ``events`` is their total as Table 1 shows it."""
    outside_subset = flow.offered - flow.eligible
    incomplete = flow.eligible - flow.analysed
    are_few_outside = is_small(outside_subset, min_count)
    are_few_incomplete = is_small(incomplete, min_count)
    shown = RowFlow(
        offered=None if are_few_outside or are_few_incomplete else flow.offered,
        outside_subset=None if are_few_outside else outside_subset,
        eligible=None if are_few_incomplete else flow.eligible,
        incomplete=None if are_few_incomplete else incomplete,
        missing=_missing_by_variable(flow, names, min_count),
        analysed=flow.analysed,
        events=events,
    )
    if flow.joins_exclusions:
        unknown = dict.fromkeys(("outside_subset", "eligible", "incomplete"))
        return shown.model_copy(update={**unknown, "missing": {}, "joins_exclusions": True})
    return shown


def hides_total(result: StudyResult, min_count: int) -> bool:
    """Return whether a further model, such as a validation, may lack only a few of the rows outside the main subset."""
    outside = result.flow.offered - result.flow.eligible
    further = [model.result.flow for model in result.models or () if model.result]
    return any(is_small(outside - rows, min_count) for each in further for rows in (each.eligible, each.analysed))


def further_flow(flow: RowFlow, hidden: frozenset[Counts]) -> RowFlow:
    """Return the flow of a plan's further model, which has only the counts that `differences` has compared."""
    unknown = ["offered", "outside_subset"]
    if "exclusions" in hidden:
        unknown += ["eligible", "incomplete"]
    if "rows" in hidden:
        unknown.append("analysed")
    return flow.model_copy(update={**dict.fromkeys(unknown), "missing": dict.fromkeys(flow.missing)})


def _missing_by_variable(flow: Flow, names: Names, min_count: int) -> dict[str, int | None]:
    shown = shown_causes(flow.missing, flow.eligible - flow.analysed, min_count)
    shown |= dict.fromkeys(flow.uncounted or ())
    titles = {variable: names.shown(variable) for variable in shown}
    if len(set(titles.values())) < len(titles):  # arm and factor(arm) would both be called arm
        titles = {variable: names.variable(variable) for variable in shown}
    return {title: shown[variable] for variable, title in titles.items()}
