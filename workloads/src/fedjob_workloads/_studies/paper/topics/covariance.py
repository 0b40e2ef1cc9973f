"""Give a report the covariance matrix of its coefficients, unless that would reveal a count which the report hides.

The inverse of the matrix has a sum for each two columns of the model, and so restates the tables of its factors. Any
part of the matrix depends on all these sums, so it is hidden as a whole.
"""

from typing import Any, Final

from fedjob_operator._report.document import HIDDEN
from fedjob_protocol._formula.terms import label
from fedjob_workloads._studies.paper.by_arm import has_hidden
from fedjob_workloads._studies.paper.document import Paper, Place
from fedjob_workloads._studies.paper.topic import Passage, RecordList, Topic
from fedjob_workloads._studies.paper.wording import Wording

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
    has_small_cell = stored.smallest_cell is not None and stored.smallest_cell < paper.min_cell
    if has_small_cell or _hides_sums_of_model(words, paper):
        return Passage(notes=[f"the covariance matrix is hidden, as it could give away a count below {paper.min_cell}"])
    names = [f"`{name}`" if name == _TERM else name for name in names]  # a column may have that name
    records: list[dict[str, Any]] = []
    for row, name in enumerate(names):
        entries = {other: stored.lower_triangle[max(row, at)][min(row, at)] for at, other in enumerate(names)}
        records.append({_TERM: name, **entries})
    return Passage(records={COVARIANCE: records})


def _hides_sums_of_model(words: Wording, paper: Paper) -> bool:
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
    rows = [paper.baseline.rows, paper.baseline.events]
    for variable in paper.baseline.variables:
        if variable.name in modelled:
            rows += [variable.numbers, *variable.levels]
    return any(has_hidden(row) for row in rows if row is not None)


TOPIC: Final = Topic(place=Place.TERMS, lists=(COVARIANCE,), write=_write)
