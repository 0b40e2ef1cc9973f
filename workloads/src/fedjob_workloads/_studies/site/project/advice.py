"""Word the way on for a study that a project refuses.

It follows from the formula and the ledger, which says only which columns have gaps. No way undoes another.
"""

from collections.abc import Iterator, Sequence
from typing import Final

from fedjob_protocol._federation.projects import FOR_COMPLETE
from fedjob_protocol._tables.keys import is_number
from fedjob_workloads._studies.consent.rules import short_names
from fedjob_workloads._studies.schemas.needed import drops_gaps
from fedjob_workloads._studies.schemas.selection import Selection
from fedjob_workloads._studies.site.project import parts
from fedjob_workloads._studies.site.project.gaps import Gaps
from fedjob_workloads._studies.site.project.variables import Variables
from fedjob_workloads._studies.site.sample import expressions
from fedjob_workloads._tables.formula.functions import joined_conditions, source_column
from fedjob_workloads._tables.formula.tree import Node, column
from fedjob_workloads._tables.pooled.refusals import MAX_ADVICE

_MAX_EXAMPLE: Final = 200
_WITH_THRESHOLDS: Final = ("<", "<=", ">", ">=", "cut", "ns", "pmin", "pmax")


def for_variables(nodes: Sequence[Node], selection: Selection, variables: Variables, gaps: Gaps) -> str:
    """Return the ways on if some variables form a small group."""
    if (gaps.own or gaps.earlier) and len(nodes) == 1 and parts.bare(nodes[0]).key in gaps.accepted:
        return for_rows(selection, variables, gaps)
    ways = []
    inputs = [node for node in nodes if node != selection.formula.outcome]
    finest = max(nodes, key=lambda node: len(variables.levels(node)))
    if len(variables.levels(finest)) > 2:
        ways.append(_with_example("merge levels", _merged(finest, variables)))
    if any(part.is_call(*_WITH_THRESHOLDS) for node in inputs for part in expressions(node)):
        ways.append("use the thresholds of earlier analyses or distant ones")
    ways += _other_rows(selection, variables, gaps)
    if len(inputs) > 1:
        ways.append("leave out one of these variables")
    elif inputs:
        ways.append(f"leave out {short_names([inputs[0].text])}")
    return _worded(ways or ["use another outcome"], gaps)


def for_rows(selection: Selection, variables: Variables, gaps: Gaps) -> str:
    """Return the ways on if the analysed rows differ from others by a small group."""
    return _worded(list(_other_rows(selection, variables, gaps)) or ["use other variables"], gaps)


def _other_rows(selection: Selection, variables: Variables, gaps: Gaps) -> Iterator[str]:
    subset = selection.parameters.subset
    if subset and not all(map(drops_gaps, joined_conditions(subset))):
        yield "use no subset, an earlier one or a clearly different one"
    in_terms = {key for node in selection.formula.in_terms for key in node.columns}
    if inputs := [key for key in gaps.own if key in in_terms]:
        yield f"leave out {short_names(inputs)}"
        yield _keeping_gaps(inputs[-1], selection, variables)
    if gaps.earlier:
        condition = " & ".join(f"!is.na({column(key).text})" for key in gaps.earlier)
        yield f"keep to the rows of earlier analyses with {condition} in the subset"


def _keeping_gaps(key: str, selection: Selection, variables: Variables) -> str:
    """Return a way to keep the rows that lack a value. Beside a number, their own level would be as small a group."""
    merged = _with_merged_gaps(key, variables)
    has_own_level = any(node.is_call("is.na") and key in node.columns for node in selection.required)
    if variables.levels(column(key)) and not has_own_level:
        return _with_example("keep missing values as a level", f"{merged} + is.na({column(key).text})")
    return _with_example("merge missing values into a level", merged)


def _worded(ways: Sequence[str], gaps: Gaps) -> str:
    """Name the columns whose gaps may be the cause, and as many ways as fit into a refusal."""
    cause = ""
    if suspects := [*gaps.own, *gaps.earlier]:
        cause = f"they may be among those with missing values in {short_names(suspects)}; "
        if gaps.can_amend:
            ways = [f"{FOR_COMPLETE} {short_names(suspects)}", *ways]
    fitting: list[str] = []
    for way in dict.fromkeys(ways):
        if len(cause + ", ".join([*fitting, way])) <= MAX_ADVICE:
            fitting.append(way)
    return cause + ", ".join(fitting)


def _with_example(way: str, example: str) -> str:
    return f"{way} as in {example}" if 0 < len(example) <= _MAX_EXAMPLE else way


def _merged(node: Node, variables: Variables) -> str:
    """Return a term in which a column's first or last two levels are one."""
    key = source_column(node)
    if key is None:
        return ""
    levels = [_literal(level) for level in variables.declared.spellings[key]]
    first_two = ", ".join([levels[0], levels[0], *levels[2:]])
    last_two = ", ".join([*levels[:-1], levels[-2]])
    term = f"factor({column(key).text}, levels = c({', '.join(levels)}), labels = c({first_two}))"
    return f"{term} or with labels = c({last_two})"


def _with_merged_gaps(key: str, variables: Variables) -> str:
    """Return terms that count gaps with the lowest level."""
    name = column(key).text
    if variables.declared.is_date(key):
        return ""
    if variables.levels(column(key)):
        return " + ".join(f"I({name} %in% {_literal(level)})" for level in variables.declared.spellings[key][1:])
    return f"I(!is.na({name}) & {name} > LIMIT)"


def _literal(level: str) -> str:
    return level if is_number(level) else Node(kind="Text", name=level).text
