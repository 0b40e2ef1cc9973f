"""Tell `fedjob.fit` which columns of its data frames a study reads, and where the order of their categories matters."""

from collections.abc import Collection, Sequence
from functools import partial

from pydantic import ValidationError

from fedjob_protocol._tables.keys import in_order, is_number, value_key
from fedjob_workloads._studies.schemas.parameters import StudyParameters
from fedjob_workloads._studies.schemas.selection import Selection
from fedjob_workloads._tables.drafting.request import TablesRequest
from fedjob_workloads._tables.drafting.workload import ColumnUse
from fedjob_workloads._tables.formula import functions
from fedjob_workloads._tables.formula.tree import FormulaError, Node


def column_use(request: TablesRequest, columns: Collection[str]) -> ColumnUse:
    """Return the use that a study makes of some columns, for which a dot in its formulas stands."""
    selections = _selections(request, columns)
    return ColumnUse(
        read={key for selection in selections for key in selection.read},
        named={key for selection in _selections(request, ()) for key in selection.read},
        needs_order=partial(_needs_order, selections),
    )


def _selections(request: TablesRequest, columns: Collection[str]) -> list[Selection]:
    """Return what each model of a study reads, if a dot stands for ``columns``. The draft reports a wrong study."""
    settings = {**request.study, "model": request.model, "positive": request.parameters.get("positive")}
    try:
        study = StudyParameters.model_validate({name: value for name, value in settings.items() if value is not None})
        return list(study.selections(set(columns)).values())
    except (ValidationError, FormulaError):
        return []


def _needs_order(selections: Sequence[Selection], key: str, texts: Sequence[str], is_ordered: bool) -> bool:  # noqa: FBT001
    """Return whether a study would take the levels of a column in the wrong order, or refuse them for having none."""
    keys = tuple(map(value_key, texts))
    is_default = keys == in_order(keys)
    if any(_is_ordinal(selection) and key in selection.formula.outcome.columns for selection in selections):
        if not is_ordered and list(texts) == sorted(texts):  # "high, low, middle" is nobody's choice
            return False
        is_default = is_default and all(map(is_number, keys))
    if is_default:
        return False
    for selection in selections:
        uses = [variable for variable in selection.modelled if key in variable.columns]
        if key in selection.surveyed and not (uses and all(map(_states_order, uses))):
            return True
    return False


def _is_ordinal(selection: Selection) -> bool:
    return selection.parameters.family.has_thresholds or selection.formula.outcome.is_call("ordered")


def _states_order(variable: Node) -> bool:
    calls = [node for node in variable.walk() if node.is_call("relevel", *functions.FACTORS)]
    return any({"ref", "levels"} & functions.bound(call).keys() for call in calls)
