"""List the inputs of a study: the values that decide its result, but which the survey of tables does not compare.

Before round 1, the survey compares the sites' plain columns in the analysed rows. It would not notice that one site
has ``age`` in months if only the subset ``age >= 18`` reads it, nor a wrong date in ``I(end - start)``. So each site
also describes these inputs. Operator and sites derive the list alike from the study's parameters.

An expression is *computed* unless it has the unchanged values of one column, its *source column*, as ``age`` and
``factor(arm)`` have.
"""

from collections.abc import Iterator, Mapping
from enum import StrEnum
from itertools import combinations, product
from typing import NamedTuple

from fedjob_protocol._tables.keys import value_key
from fedjob_protocol.wire import Line, Message
from fedjob_workloads._studies.schemas.plan import MAIN
from fedjob_workloads._studies.schemas.selection import Selection
from fedjob_workloads._tables.formula import functions
from fedjob_workloads._tables.formula.terms import Formula, distinct
from fedjob_workloads._tables.formula.tree import Node


class InputKind(StrEnum):
    """The use of an input. A site describes those of the subset by all its rows, the others by the analysed rows."""

    SUBSET_COLUMN = "SubsetColumn"
    SUBSET_DURATION = "SubsetDuration"
    SUBSET = "Subset"
    """The subset of a further model, for the share of the rows that it keeps."""
    TERM = "Term"
    DURATION = "Duration"
    """A duration inside a condition or a category of the formula."""
    DATE = "Date"
    EVENT = "Event"
    """The event of ``Surv()``, if it is computed from one column. No census counts the codes in ``status == 2``."""


class StudyInput(Message):
    """A column or an expression. Only the sites know which columns have dates, so a duration or date may be none."""

    kind: InputKind
    name: Line
    is_time: bool = False
    """True for the time of follow-up, whose length differs between sites by design."""
    named_values: tuple[Line, ...] = ()
    """The values for which the subset tests this column."""
    may_be_excluded: bool = False
    """True in a project, which describes all rows, if the subset reads the input and so may leave out its codes."""


class AskedInputs(Message):
    """The question for the outlines. A site describes only the inputs that follow from its own copy of the study."""

    inputs: tuple[StudyInput, ...] = ()


class InputUse(NamedTuple):
    """The expression of an input, and the names of the models that have it."""

    node: Node
    models: tuple[str, ...]


def plan_inputs(selections: Mapping[str, Selection], *, is_in_project: bool = False) -> dict[StudyInput, InputUse]:
    """Return the inputs of all models of a plan, each once."""
    found: dict[tuple[InputKind, str], list[tuple[str, StudyInput, Node]]] = {}
    for model, selection in selections.items():
        inputs = study_inputs(selection, is_in_project=is_in_project)
        subset = selection.parameters.subset
        if subset and subset.columns and subset != selections[MAIN].parameters.subset and not is_in_project:
            inputs[StudyInput(kind=InputKind.SUBSET, name=subset.text)] = subset
        for study_input, node in inputs.items():
            found.setdefault((study_input.kind, study_input.name), []).append((model, study_input, node))
    joined = {}
    for uses in found.values():
        models, alike, nodes = zip(*uses, strict=True)
        named_values = tuple(dict.fromkeys(value for each in alike for value in each.named_values))
        facts = {"named_values": named_values, "may_be_excluded": all(each.may_be_excluded for each in alike)}
        joined[alike[0].model_copy(update=facts)] = InputUse(nodes[0], models)
    return joined


def study_inputs(selection: Selection, *, is_in_project: bool = False) -> dict[StudyInput, Node]:
    """Return the inputs, each with its expression."""
    subset = selection.parameters.subset
    follow_up = _follow_up_columns(selection.formula)
    inputs = {}
    expressions = _of_whole_sample(selection) if is_in_project else _expressions(selection)
    for kind, node in expressions:
        named_values: tuple[str, ...] = ()
        if subset and kind is InputKind.SUBSET_COLUMN:
            named_values = tuple(dict.fromkeys(_named_values(subset, node)))
        name = node.name if node.kind == "Column" else node.text
        is_time = node.columns <= follow_up  # it reads no other column
        may_be_excluded = is_in_project and subset is not None and not subset.columns.isdisjoint(node.columns)
        study_input = StudyInput(
            kind=kind, name=name, is_time=is_time, named_values=named_values, may_be_excluded=may_be_excluded
        )
        inputs[study_input] = node
    return inputs


def _expressions(selection: Selection) -> Iterator[tuple[InputKind, Node]]:
    """Yield the inputs of the subset, then the event, then those of each computed variable of the formula."""
    # Of a subset such as age + 0.3 >= 18, only the column is described. Otherwise a series of jobs could shift it in
    # small steps, and learn the exact quartiles from where their rounding flips.
    if subset := selection.parameters.subset:
        yield from ((InputKind.SUBSET_COLUMN, column) for column in _columns(subset))
        yield from ((InputKind.SUBSET_DURATION, duration) for duration in _durations(subset))
    event = selection.formula.outcome
    is_survival = selection.formula.time is not None
    if is_survival and len(event.columns) == 1 and not functions.source_column(event):
        yield InputKind.EVENT, event
    for variable in distinct([*selection.modelled, *selection.computed_descriptions]):
        if functions.source_column(variable):
            continue  # the survey compares it
        yield from ((InputKind.DATE, column) for column in _columns(variable))  # any of them may have dates
        is_numeric = not functions.has_levels(variable)
        if is_numeric:
            yield InputKind.TERM, variable
        else:
            yield from ((InputKind.DURATION, duration) for duration in _durations(variable))


def _of_whole_sample(selection: Selection) -> Iterator[tuple[InputKind, Node]]:
    """Yield the inputs in a project, where a site may have a single analysed row.

    All columns and durations are described like those of a subset, by all rows. So further analyses tell nothing new.
    """
    for expression in distinct([selection.parameters.subset, *selection.variables]):
        yield from ((InputKind.SUBSET_COLUMN, column) for column in _columns(expression))
        yield from ((InputKind.SUBSET_DURATION, duration) for duration in _durations(expression))
    yield from ((kind, node) for kind, node in _expressions(selection) if kind is InputKind.EVENT)


def _columns(expression: Node) -> tuple[Node, ...]:
    return distinct(node for node in expression.walk() if node.kind == "Column")


def _durations(expression: Node) -> Iterator[Node]:
    """Yield the difference of each two columns that an expression subtracts or compares."""
    for node in expression.walk():
        if not node.is_call("-", "difftime", *functions.COMPARISONS):
            continue
        for left, right in combinations(functions.operands(node), 2):
            for end, start in product(_columns(left), _columns(right)):
                if end.key != start.key:
                    yield Node(kind="Call", name="-", arguments=(end, start))


def _named_values(subset: Node, column: Node) -> Iterator[str]:
    """Yield the values for which a subset tests a column, such as ``a`` and ``b`` in ``arm %in% c("a", "b")``."""
    for node in subset.walk():
        if not node.is_call("==", "!=", "%in%"):
            continue
        for tested, stated in (node.arguments, node.arguments[::-1]):  # arm == "a", or "a" == arm
            if functions.source_column(tested) not in column.columns:
                continue
            if node.is_call("%in%") or stated.kind in ("Text", "Number"):
                yield from map(value_key, functions.literals(stated))


def _follow_up_columns(formula: Formula) -> frozenset[str]:
    """Return the columns in ``Surv()`` and in offsets, which depend on how long a site has followed its patients."""
    event = formula.outcome if formula.time else None
    times = distinct([formula.start, formula.time, event, *formula.offsets])
    return frozenset(key for node in times for key in node.columns)
