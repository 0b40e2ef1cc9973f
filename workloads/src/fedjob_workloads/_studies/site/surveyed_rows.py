"""Choose the rows in which the *survey*, a site's summary before round 1, covers each column of a study.

A *frame* has the rows that one model analyses. A column is surveyed in the frames that use it and nowhere else, so the
survey finds every level that a model needs, and sums no value that the study leaves out.

A project's rules judge each frame, but not their union. There the first frame that uses a column stands for all; the
project declares the levels anyway. All flags here have an entry for each row that the site offers.
"""

from collections.abc import Collection
from dataclasses import replace

import numpy as np

from fedjob_client._datasets.reading.table import Column
from fedjob_client.data.dataset import Array
from fedjob_protocol._tables.summary import Kind
from fedjob_workloads._studies.design.model_frame import Frame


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


def only_in(column: Column, rows: Array) -> Column:
    """Return a column that is missing outside some rows, which are given by their positions."""
    values = np.full_like(column.values, -1 if column.kind is Kind.CATEGORY else np.nan)
    values[rows] = column.values[rows]
    return replace(column, values=values)
