"""Choose the figures that a site withholds, so that a small group in a mere description does not stop the study.

In ``Surv(days, died) ~ age`` with ``by: arm``, only Table 1 and the curves count the deaths in each arm. If one arm has
two, those figures stay here. With ``+ arm``, the fit's own sums count them, so the site's rules refuse as they stand.

The choice follows from the file and the job alone, so it is the same after a restart. It goes into each model's frame
under the names of `withheld`. The rules then skip those figures, and the tasks ask all sites to leave them out.
"""

from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import replace
from typing import Final

import numpy as np

from fedjob_client.data.dataset import Array
from fedjob_protocol._numerics.patients import patients_by_code, patients_of
from fedjob_workloads._studies.design.evaluation import evaluate
from fedjob_workloads._studies.design.model_frame import Frame
from fedjob_workloads._studies.schemas.plan import MAIN
from fedjob_workloads._studies.schemas.selection import Selection
from fedjob_workloads._studies.site.model_columns import ModelColumns
from fedjob_workloads._studies.site.outline import MOST_CODES
from fedjob_workloads._studies.site.surveyed_rows import in_any
from fedjob_workloads._studies.survival.disclosure import objections_to_times
from fedjob_workloads._tables.formula.functions import COMPARISONS, source_column, unwrapped
from fedjob_workloads._tables.formula.terms import Term, distinct
from fedjob_workloads._tables.formula.tree import Node
from fedjob_workloads._tables.schemas import withheld
from fedjob_workloads._tables.site.cells import cells_of

_ROUNDING: Final = 1e-9
"""The share of a flag's squares that a combination of other columns may miss, and still be that flag."""


def with_withheld(frames: Mapping[str, Frame]) -> dict[str, Frame]:
    """Return the frames of a plan with the figures that the site withholds; raise `FormulaError`."""
    figures = {name: {*_on_grid(frame)} for name, frame in frames.items()}
    models = {name: ModelColumns(frame) for name, frame in frames.items() if _seeks_small_groups(frame)}
    exposed = []
    for name, model in models.items():
        for table, rows in model.small_descriptions.items():
            withholding = _withholding_models(name, table, rows, models)
            if not withholding:
                exposed.append(name)
            for other in withholding:
                figures[other].update(_figures_of(table, frames[name]))
    for name in exposed:  # it is judged with all its figures
        figures[name].clear()
    return {
        name: replace(frame, consent=replace(frame.consent, withheld=frozenset(figures[name])))
        for name, frame in frames.items()
    }


def _seeks_small_groups(frame: Frame) -> bool:
    clearance = frame.consent.clearance
    is_cleared = clearance is not None and (clearance.is_pooled or clearance.is_exception)
    return len(frame) > 0 and frame.consent.min_cell > 1 and not is_cleared


def _on_grid(frame: Frame) -> Iterator[str]:
    """Yield the curves that go first if the steps of ``timeGrid`` have too few patients."""
    if frame.selection.parameters.time_grid and objections_to_times(frame):  # a model within sites needs no grid
        yield withheld.CURVES if frame.selection.formula.is_stratified_by_site else withheld.CURVES_BY_GROUP


def _withholding_models(name: str, table: Term, rows: Array, models: Mapping[str, ModelColumns]) -> list[str]:
    """Return the fewest models that must withhold a table to hide its small cells in one of them; none if all fail.

    ``rows`` flags the rows of those cells. Counts can be subtracted: all patients less the men are the women.
    """
    frame = models[name].frame
    levels = [*_levels_among(table, rows, frame)]
    fitting = [other for other, model in models.items() if _fits_all(model, levels)]
    describing = [other for other, model in models.items() if table in model.descriptions and other not in fitting]
    told = [in_any([models[other].frame]) for other in fitting]
    if len(table) == 1 and (key := source_column(table[0])):
        surveyed = in_any([model.frame for model in models.values() if key in model.frame.selection.surveyed])
        if not _has_small_cell(table, frame, surveyed):
            told.append(surveyed)
    small = [other for other in describing if table in models[other].small_descriptions]
    further = [other for other in describing if other != MAIN or other in small]
    for withholding in (small, further, describing):
        sent = [in_any([models[other].frame]) for other in describing if other not in withholding]
        if not _follows_from([*told, *sent], in_any([frame])):
            return withholding
    return []


def _levels_among(table: Term, rows: Array, frame: Frame) -> Iterator[list[Array]]:
    """Yield for each factor of a table the levels that some analysed rows have, as flags of all offered rows."""
    for factor in table:
        codes = cells_of([evaluate(factor, frame.columns).data])
        yield [codes == code for code in np.unique(codes[frame.rows][rows])]


def _fits_all(model: ModelColumns, levels_by_factor: Iterable[list[Array]]) -> bool:
    """Return whether a fit has a level of each factor, under whatever name. Its sums then count their combination."""
    columns = list(model.fitted_columns.T)
    rows = model.frame.rows
    return all(any(_follows_from(columns, flags[rows]) for flags in levels) for levels in levels_by_factor)


def _follows_from(columns: Collection[Array], flags: Array) -> bool:
    """Return whether some flags are a linear combination of columns."""
    if not columns:
        return False
    matrix = np.column_stack([*columns]).astype(float)
    matrix /= np.maximum(np.abs(matrix).max(axis=0), np.finfo(float).tiny)
    weights, *_ = np.linalg.lstsq(matrix, flags.astype(float))
    return bool(np.square(flags - matrix @ weights).sum() <= _ROUNDING * flags.sum())


def _figures_of(table: Term, frame: Frame) -> Iterator[str]:
    """Name the figures that would count the small cells of a table."""
    by, *others = table
    outcome = frame.selection.formula.outcome
    yield withheld.CURVES_BY_GROUP
    if not others:
        yield withheld.GROUPS
        if frame.has_rare_level(by):  # as opposed to a few missing values, whose number is always told
            yield withheld.overall(by)
    elif others == [outcome]:
        # The sum and the squares of a few codes give their counts, as those of status do for status == 2.
        for node in frame.selection.variables:
            values = frame.values[node.key]
            has_codes = values.kind == "Number" and len(np.unique(values.data)) <= MOST_CODES
            if node == outcome or (has_codes and node.columns <= outcome.columns):
                yield withheld.by_group(node)


def only_described(frames: Collection[Frame]) -> frozenset[str]:
    """Return the columns whose rare values no fit of a plan sets apart, so that the survey can withhold them."""
    surveyed = frozenset(key for frame in frames for key in frame.selection.surveyed)
    return surveyed.difference(*(needed_columns(frame, frames) for frame in frames))


def needed_columns(frame: Frame, plan: Collection[Frame]) -> set[str]:
    """Return the columns of which one model needs more than a description.

    ``I(stage == "early")`` needs only its two sides, unless other such tests of the plan leave a rare stage over.
    """
    selection = frame.selection
    event = selection.formula.outcome if selection.formula.time else None  # its levels can show competing events
    needed = {key for node in distinct([selection.treatment, event]) for key in node.columns}
    for node in distinct([*selection.required, *selection.formula.variables]):
        if not _is_test(node) or _has_small_remainder(node.columns, frame, plan):
            needed |= node.columns
    return needed


def _is_test(node: Node) -> bool:
    """Return whether an expression compares one unchanged column with stated values."""
    node = unwrapped(node)
    if node.is_call("!"):
        return _is_test(node.arguments[0])
    varying = [unwrapped(argument) for argument in node.arguments if argument.columns]
    return node.is_call(*COMPARISONS, "%in%") and [each.kind for each in varying] == ["Column"]


def _has_small_remainder(keys: frozenset[str], frame: Frame, plan: Collection[Frame]) -> bool:
    """Return whether all tests of a column in a plan together set a few of one model's patients apart."""
    answers = [
        evaluate(node, other.columns).data[frame.rows]
        for other in plan
        for node in _parts(other.selection)
        if node.columns == keys and _is_test(node)
    ]
    return bool(len(frame) and patients_by_code(cells_of(answers), frame.patients).min() < frame.consent.min_cell)


def _parts(selection: Selection) -> tuple[Node, ...]:
    trees = distinct([*selection.variables, *selection.formula.removed, selection.parameters.subset])
    return distinct(node for tree in trees for node in tree.walk())


def _has_small_cell(table: Term, frame: Frame, offered_rows: Array) -> bool:
    cells = cells_of(evaluate(factor, frame.columns).data[offered_rows] for factor in table)
    sizes = patients_by_code(cells, patients_of(frame.offered_patients, offered_rows))
    return bool(sizes.min() < frame.consent.min_cell)
