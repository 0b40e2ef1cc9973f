"""Apply a site's rule on small groups to a matrix of examples.

A sum or a gradient over a small group would show its patients' rows. One column can form such a group, and so can
several together: if ``dose`` equals ``planned_dose`` in all but one row, their difference picks that row. A site
runs these checks before it answers a job.
"""

from collections.abc import Callable, Iterable, Iterator
from typing import Final

import numpy as np

from fedjob_client._datasets.offer import Offer
from fedjob_client.data.dataset import Array, Split
from fedjob_client.errors import RefusedError
from fedjob_protocol._numerics.patients import counted_unit, patient_total
from fedjob_protocol._tables.fit import MAX_PARAMETERS
from fedjob_protocol._tables.keys import name_key
from fedjob_workloads._tables.pooled.isolation import isolates_few
from fedjob_workloads._tables.reading.singling_out import singles_out, small_groups_error

_EXCEPTION: Final = "or write `statistics: {allowSmallGroups: true}` in the site's policy"
_BLOCK_ROWS: Final = 16_384
"""The number of rows that are encoded at a time."""


def check_examples(split: Split, offer: Offer, *, has_classes: bool) -> None:
    """Raise `RefusedError` if few examples have some class, or stand out in some input. Pixels are not checked."""
    is_image = split.image is not None and "image" not in offer.chosen  # a job could call any columns an image
    inputs = np.zeros((len(split), 0)) if is_image or split.x.ndim != 2 else split.x
    outcome = split.y if has_classes else split.y.astype(float)  # integers would be checked as classes
    if offer.min_cell > 1:
        _check_columns(split, (outcome, *inputs.T), offer)
    check_combinations(lambda rows: inputs[rows], split.y, offer.min_cell, split.patients)


def check_combinations(inputs_of: Callable[[slice], Array], y: Array, min_cell: int, patients: Array | None) -> None:
    """Raise `RefusedError` if a weighted sum of inputs and outcome is zero in all but a few patients."""

    def blocks() -> Iterator[Array]:
        for start in range(0, len(y), _BLOCK_ROWS):
            rows = slice(start, start + _BLOCK_ROWS)
            intercept = np.ones(len(y[rows]))
            yield np.column_stack([intercept, inputs_of(rows), y[rows]])

    # With about as many columns as rows, such a sum always exists, but only someone who knows the rows can find it.
    # So the check needs about twice as many patients as columns. Failing that it counts rows, and failing that it ends.
    first_row = inputs_of(slice(1))
    width = first_row.shape[1]
    is_wide_for_patients = width >= (patient_total(len(y), patients) - min_cell) / 2
    if is_wide_for_patients:
        patients = None
    is_narrow = width < min((len(y) - min_cell) / 2, MAX_PARAMETERS)
    if min_cell <= 1 or not is_narrow:
        return
    if isolates_few(blocks, min_cell, patients):
        problem = f"together, the columns single out fewer than {min_cell} {counted_unit(patients)}"
        raise RefusedError(
            f"statistics.allowSmallGroups: {problem}; remove one that nearly follows from others, {_EXCEPTION}"
        )


def _check_columns(split: Split, columns: Iterable[Array], offer: Offer) -> None:
    """Refuse a small group in the label or a feature. The error names them, unless the site has chosen the features."""
    min_cell = offer.min_cell
    small = [place for place, values in enumerate(columns) if singles_out(values, min_cell, split.patients)]
    if small and split.heading and split.names and "features" not in offer.own:
        names = [str(split.heading.label), *split.names]
        raise small_groups_error((name_key(names[place]) for place in small), min_cell, counted_unit(split.patients))
    if small or patient_total(len(split), split.patients) < min_cell:
        unit = "examples" if split.patients is None else "patients"
        problem = f"fewer than {min_cell} {unit} have some class, or some value of an input"
        raise RefusedError(f"statistics.allowSmallGroups: {problem}; remove them from the site's data, {_EXCEPTION}")
