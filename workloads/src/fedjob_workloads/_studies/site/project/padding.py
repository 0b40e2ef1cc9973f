"""List the groups that could hide behind patients whose values a condition itself has fixed.

In ``sbp ~ I(A | sbp > 119.5 & sbp < 120.5)``, the second alternative only *pads* the group: its patients all have 120.
The group's mean then gives the values of those with A, however few they are. The same follows from the difference of
two groups with slightly different limits on ``sbp``. So where a condition reads a measurement that is also summed, the
group has to pass without that condition too.
"""

from collections.abc import Iterator

from fedjob_client._tables.pooled.ledger import product, unique
from fedjob_client._tables.pooled.submission import Figure
from fedjob_protocol._formula.terms import distinct
from fedjob_protocol._formula.tree import Node, column
from fedjob_workloads._studies.consent.rules import short_names
from fedjob_workloads._studies.site.project import parts
from fedjob_workloads._studies.site.project.columns import CodedStudy
from fedjob_workloads._studies.site.project.counted_pairs import apart_from, is_chosen
from fedjob_workloads._studies.site.project.variables import crossed


def unpadded_groups(study: CodedStudy) -> Iterator[Figure]:
    """Yield the subset, and the cells of each term and of ``by``, without the conditions on each summed measurement."""
    selection = study.selection
    in_model = _measured(study, [node for term in study.multipliers for node in term])
    in_table_one = _measured(study, [*selection.variables])
    summed_within = dict.fromkeys(study.terms, in_model) | {(): in_table_one, distinct([selection.by]): in_table_one}
    for term, summed in summed_within.items():
        groups = [node for node in term if study.variables.is_factor(node)]
        if term and not groups:
            continue
        for key in sorted(_padding_keys(study, groups, summed)):
            yield from _without(study, key, groups)


def _padding_keys(study: CodedStudy, groups: list[Node], summed: frozenset[str]) -> frozenset[str]:
    """Return the columns whose conditions may not count. Beside an alternative that pads, these are all of them."""
    subset = [parts.parsed(part.expression) for part in study.eligible]
    alternatives = list(filter(_has_alternatives, [*groups, *subset]))
    if _columns(alternatives) & summed:
        return _columns([*groups, *alternatives])
    # Plain limits of a subset, such as age >= 18 & bmi < 50, each leave out few patients, and together hardly any.
    return summed & (_columns(groups) | (_columns(subset) & study.formula.outcome.columns))


def _without(study: CodedStudy, key: str, groups: list[Node]) -> Iterator[Figure]:
    """Yield the cells of some groups within the subset, without the conditions on one column that may pad them."""
    conditions = {part: parts.parsed(part.expression) for part in study.eligible}
    is_outcome = key in study.formula.outcome.columns
    on_key = {part: node for part, node in conditions.items() if key in node.columns}
    dropped = [part for part, node in on_key.items() if is_outcome or _has_alternatives(node)]
    split = [part for node in (*groups, *(conditions[part] for part in dropped)) for part in apart_from(key, node)]
    rest = distinct(node for node in split if study.variables.groupings(node))
    remaining = [node for part, node in conditions.items() if part not in dropped]
    if not is_chosen(study, [*rest, *remaining]) and len(rest) < 2:
        return
    rows = product((part for part in study.analysed if part not in dropped), study.variables.known(column(key)))
    cells = crossed(study.variables.groupings(*rest))
    name = f"{short_names(node.text for node in (*rest, *remaining))}, without the condition on {key},"
    way_on = f"put no condition on {key} beside other conditions while it is summed, use wider groups"
    yield Figure(name, unique(product(rows, cell) for cell in cells), way_on)


def _measured(study: CodedStudy, nodes: list[Node]) -> frozenset[str]:
    variables = study.variables
    return _columns([node for node in nodes if not variables.is_factor(node) and not variables.is_date(node)])


def _columns(nodes: list[Node]) -> frozenset[str]:
    return frozenset(key for node in nodes for key in node.columns)


def _has_alternatives(condition: Node) -> bool:
    """Return whether a condition is more than some tests that are joined with ``&``."""
    for node in condition.walk():
        inner = [part for argument in node.arguments for part in argument.walk()]
        is_around_join = not node.is_call("&", "(", "I") and any(part.is_call("&", "ifelse") for part in inner)
        if node.is_call("|") or is_around_join:
            return True
    return False
