"""Give a report the covariance matrix of its coefficients, unless that would reveal a count which the report hides.

The inverse of the matrix has a sum for each two columns of the model, and so restates the tables of its factors. Any
part of the matrix depends on all these sums, so it is hidden as a whole. The folder of a run has the true counts
anyway, so its owner still gets the matrix in Python. A project's researcher has only the report, and does not.
"""

from typing import Any, Final

from fedjob_operator._report.document import HIDDEN, Report
from fedjob_workloads._studies.paper.by_arm import hides_figures
from fedjob_workloads._studies.paper.document import Paper, Place
from fedjob_workloads._studies.paper.topic import Passage, RecordList, Topic
from fedjob_workloads._studies.paper.wording import Wording
from fedjob_workloads._tables.formula.functions import has_levels, source_column
from fedjob_workloads._tables.formula.terms import label

_TERM: Final = "term"
COVARIANCE: Final = RecordList(
    "covariance",
    None,
    'With a formula: the covariance of the coefficients. `.to_pandas().set_index("term")` is the named matrix.',
    keys=(_TERM,),
)


def _write(words: Wording, paper: Paper) -> Passage | None:
    stored = words.result.covariance
    names = [coefficient.term for coefficient in (*paper.coefficients, *(paper.thresholds or ()))]
    if stored is None or not names:
        return None
    if stored.reason:
        return Passage(notes=[f"there is no covariance matrix: {stored.reason}"])
    names = [f"`{name}`" if name == _TERM else name for name in names]  # a column may have that name
    records: list[dict[str, Any]] = []
    for row, name in enumerate(names):
        entries = {other: stored.lower_triangle[max(row, at)][min(row, at)] for at, other in enumerate(names)}
        records.append({_TERM: name, **entries})
    has_small_cell = stored.smallest_cell is not None and stored.smallest_cell < paper.min_cell
    papers = filter(None, (paper, words.main_report))  # only the main model has Table 1
    if has_small_cell or any(_hides_sums_of_model(words, each) for each in papers):
        remedy = "merge rare levels"
    elif _differs_from_earlier_models(words):
        remedy = "fit this model alone"
    else:
        return Passage(records={COVARIANCE: records})
    note = f"the covariance matrix is hidden, as it could give away a count below {paper.min_cell}"
    if words.job_results.clearance or paper.project:
        return Passage(notes=[f"{note}; {remedy}"])
    unshared = {**paper.unshared, COVARIANCE.name: records}
    return Passage(
        notes=[f"{note}; the run's owner has it in Python's report.covariance"], fields={"unshared": unshared}
    )


def _differs_from_earlier_models(words: Wording) -> bool:
    """Return whether a further model has other rows or cut points, so that two matrices may differ by few patients."""
    if not words.earlier:
        return False
    main = words.earlier[0]
    subsets = {model.settings.subset.key if model.settings.subset else None for model in (words, main)}
    own, of_main = ({name for name, rows in model.result.flow.missing.items() if rows} for model in (words, main))
    flow = words.result.flow
    knows_gaps = not flow.joins_exclusions and (bool(own) or flow.eligible == flow.analysed)
    required, required_by_main = ({node.key for node in model.selection.required} for model in (words, main))
    are_nested = required <= required_by_main or required_by_main <= required or (knows_gaps and own == of_main)
    if len(subsets) > 1 or not are_nested or flow.analysed != main.result.flow.analysed:
        return True
    earlier = {key: columns for model in words.earlier for key, columns in _computed_groups(model).items()}
    of_main_model = _computed_groups(main)
    return any(
        key != other and columns & earlier[other]
        for key, columns in _computed_groups(words).items()
        if key not in of_main_model
        for other in earlier
    )


def _computed_groups(words: Wording) -> dict[str, frozenset[str]]:
    """Return the columns of each variable that has a condition or a cut, by its key."""
    return {
        variable.key: variable.columns
        for variable in words.selection.variables
        if not source_column(variable) and any(map(has_levels, variable.walk()))
    }


def _hides_sums_of_model(words: Wording, paper: Report) -> bool:
    """Return whether the report hides a figure of the analysed rows, or of a variable that the model has."""
    if paper.min_cell <= 1:  # only figures that the sites have not sent are missing
        return False
    if any(crude.reason == HIDDEN for crude in paper.crude or ()):
        return True
    formula = words.formula
    modelled = {words.names.variable(label((node,))) for variable in formula.variables for node in variable.walk()}
    if formula.has_site_term and any(each.hidden_sites for each in paper.table1 if each.name in modelled):
        return True
    if paper.baseline is None:
        return False
    return hides_figures(paper.baseline, (each for each in paper.baseline.variables if each.name in modelled))


TOPIC: Final = Topic(place=Place.TERMS, lists=(COVARIANCE,), write=_write)
