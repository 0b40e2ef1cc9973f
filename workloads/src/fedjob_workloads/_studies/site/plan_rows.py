"""List the sets of rows over which a plan's models sum, and compare the models with each other.

Two models must differ as two jobs must: if one has 200 patients and the other 199 of them, a subtraction gives the last
patient's row. The site knows all models at once, so it also tests every combination of their rows. For example,
``age <= 50`` plus ``age >= 50`` minus all rows leaves the patients of exactly 50. A project's rules do both instead.

The survey sums each column over the frames that use it.
"""

from collections.abc import Iterator, Sequence
from dataclasses import replace
from itertools import combinations
from typing import Final

import numpy as np

from fedjob_client._datasets.disclosure import Disclosure
from fedjob_client.data.dataset import Array
from fedjob_client.errors import RefusedError
from fedjob_protocol._numerics.patients import counted_unit
from fedjob_workloads._studies.consent.fits import fits_of
from fedjob_workloads._studies.design.model_frame import Frame
from fedjob_workloads._studies.site.model_columns import ModelColumns
from fedjob_workloads._studies.site.table import StudyTable
from fedjob_workloads._tables.pooled.isolation import IsolationSearch
from fedjob_workloads._tables.reading.table import Column
from fedjob_workloads._tables.site.opening.selected_rows import Rows
from fedjob_workloads._tables.site.used_rows import parts_of
from fedjob_workloads._tables.strict.row_sets import ANALYSED, RowSet, Usage, are_similar, usage_of

_WAYS_ON: Final = (
    "use the same thresholds or distant ones, give all models the same complete rows with !is.na(column) in the main "
    "subset, or write `statistics: {allowSimilarRows: true}` in the site's policy"
)


def rows_of(site: StudyTable, frame: Frame) -> Rows:
    """Return a model's rows in the site's file."""
    return replace(site.train, numbers=site.offered_rows[frame.rows])


def columns_of(site: StudyTable, frame: Frame) -> list[Column]:
    """Return the columns that a model sums."""
    return [column for column in site.usable() if column.key in frame.selection.surveyed]


def sets_by_model(site: StudyTable, min_cell: int) -> dict[str, list[RowSet]]:
    """Return the sets of each model that has rows, beginning with all of them. The survey's others count as models."""
    found: dict[str, list[RowSet]] = {}

    def add(name: str, rows: Rows, groups: Iterator[Array], columns: Sequence[Column]) -> None:
        sets = [RowSet(ANALYSED, rows.numbers), *parts_of(rows, groups, columns, min_cell)]
        found.setdefault(name, []).extend(row_set._replace(model=name) for row_set in sets)

    for name, frame in site.frames.items():
        if len(frame):
            add(name, rows_of(site, frame), _groups(frame), columns_of(site, frame))
    for key, flags in site.surveyed_rows.items():
        rows = replace(site.train, numbers=site.offered_rows[flags])
        if flags.any() and not any(np.array_equal(rows.numbers, sets[0].rows) for sets in found.values()):
            columns = [each for each in site.usable() if np.array_equal(site.surveyed_rows.get(each.key, ()), flags)]
            add(f"all that use {key}", rows, iter(()), columns)
    return found


def _groups(frame: Frame) -> Iterator[Array]:
    if clearance := frame.consent.clearance:  # the groups that a project sends follow from its verdict
        frame = replace(frame, consent=replace(frame.consent, withheld=frozenset(clearance.withheld)))
    for selection in fits_of(frame.selection):
        yield from ModelColumns(replace(frame, selection=selection)).groups()


def compare_models(site: StudyTable, limits: Disclosure) -> None:
    """Raise `RefusedError` if subtracting the sums of some models would show a few patients."""
    if limits.allow_similar_rows:
        return
    table = site.train.table
    owners = np.arange(table.rows) if table.patients is None else np.unique(table.patients, return_inverse=True)[1]
    models = sets_by_model(site, limits.min_cell)
    few = f"fewer than {limits.min_cell} {counted_unit(table.patients)}, which a subtraction would show"

    # The history's comparison takes a row's patient from the upper half of its token.
    tokens = ((owners.astype(np.int64) << 32) + np.arange(table.rows)).astype(np.uint64)
    usages = {name: usage_of(tokens, sets, has_patients=table.patients is not None) for name, sets in models.items()}
    for first, second in combinations(usages, 2):
        if _are_similar(usages[first], usages[second], limits):
            problem = f"the rows of {_named(first)} and {_named(second)}, or groups of them, differ by {few}"
            raise RefusedError(f"statistics.allowSimilarRows: {problem}; {_WAYS_ON}")

    if limits.allow_small_groups:
        return
    flags = np.zeros((table.rows, len(models)))
    for position, (name, sets) in enumerate(models.items()):
        flags[sets[0].rows, position] = 1
        if not IsolationSearch(limits.min_cell).is_safe(flags[:, : position + 1], owners):
            problem = f"the rows of {_named(name)} differ from a combination of the models before it by {few}"
            raise RefusedError(f"statistics.allowSimilarRows: {problem}; {_WAYS_ON}")


def _are_similar(first: Usage, second: Usage, limits: Disclosure) -> bool:
    """Compare in both orders, as the history does when the plan runs again."""
    return any(
        are_similar(old, new, limits.min_cell, is_same_data=True, with_groups=not limits.allow_small_groups)
        for old, new in ((first, second), (second, first))
    )


def _named(model: str) -> str:
    return f"model {model!r}" if model else "the main model"
