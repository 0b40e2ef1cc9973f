"""Choose the rows in which the survey covers each column of a study.

A column is surveyed in the frames that use it and nowhere else, so the survey finds every level that a model needs, and
sums no value that the study leaves out.

A project's rules judge each frame, but not their union. There the first frame that uses a column stands for all; the
project declares the levels anyway. All flags here have an entry for each row that the site offers.

Masks hide a site only among others that have rows, and the survey precedes the count of each model's sites. So a site
without rows for a model *blinds* its sums, which makes their totals unreadable. A readable total then has a part from
every site that has any rows, and the engine ensures that those are enough.
"""

from collections.abc import Collection
from dataclasses import replace

import numpy as np

from fedjob_client.data.dataset import Array
from fedjob_protocol._tables.summary import Kind
from fedjob_workloads._studies.design.model_frame import Frame
from fedjob_workloads._studies.schemas.selection import Selection
from fedjob_workloads._tables.formula.functions import joined_conditions
from fedjob_workloads._tables.reading.table import Column


def in_any(frames: Collection[Frame]) -> Array:
    """Flag the rows that any of some frames analyses."""
    flags = np.zeros(next(iter(frames)).offered, dtype=bool)
    for frame in frames:
        flags[frame.rows] = True
    return flags


def surveyed_rows(frames: Collection[Frame]) -> dict[str, Array]:
    """Flag the rows of each surveyed column, by its key."""
    flags: dict[str, Array] = {}
    for frame in frames:
        is_analysed = in_any([frame])
        for key in sorted(frame.selection.surveyed):
            if key not in flags:
                flags[key] = is_analysed
            elif frame.consent.clearance is None:
                flags[key] = flags[key] | is_analysed
    return flags


def rows_of_survey(frames: Collection[Frame], *, is_plan: bool) -> Array:
    """Flag the rows that the survey counts. In a project's plan these are all, since their number is known already."""
    flags = in_any(frames)
    if is_plan and any(frame.consent.clearance for frame in frames):
        flags[:] = True
    return flags


def may_blind(frames: Collection[Frame]) -> bool:
    """Return whether a site counts towards ``minParties`` by the rows of any of its frames, outside a project."""
    return any(len(frame) and frame.consent.is_masked and frame.consent.clearance is None for frame in frames)


def lacks_sample(frames: Collection[Frame]) -> bool:
    """Return whether one of the frames that share a sum is empty here, and may add rows to that sum elsewhere."""
    present = [frame.selection for frame in frames if len(frame)]
    absent = [frame.selection for frame in frames if not len(frame)]
    return not all(any(_lies_within(inner, outer) for outer in present) for inner in absent)


def blinded_columns(frames: Collection[Frame]) -> frozenset[str]:
    """Return the keys of the columns whose sums this site blinds."""
    if not may_blind(frames):
        return frozenset()
    keys = {key for frame in frames for key in frame.selection.surveyed}
    return frozenset(key for key in keys if lacks_sample([each for each in frames if key in each.selection.surveyed]))


def _lies_within(inner: Selection, outer: Selection) -> bool:
    """Return whether each row of one model is a row of another, in any table."""
    has_variables = {node.key for node in outer.required} <= {node.key for node in inner.required}
    of_inner = {node.key for node in joined_conditions(inner.parameters.subset)}
    return has_variables and all(node.key in of_inner for node in joined_conditions(outer.parameters.subset))


def only_in(column: Column, rows: Array) -> Column:
    """Return a column that is missing outside some rows, which are given by their positions."""
    values = np.full_like(column.values, -1 if column.kind is Kind.CATEGORY else np.nan)
    values[rows] = column.values[rows]
    return replace(column, values=values)
