"""Apply the rule on small groups to the examples of a model without a formula."""

from collections.abc import Callable, Iterator
from typing import Final

import numpy as np

from fedjob_client._datasets.groups import singles_out
from fedjob_client._tables.strict.leverage import EXACT, concealment
from fedjob_client.data.dataset import Array, Split
from fedjob_client.errors import RefusedError
from fedjob_protocol._tables.fit import MAX_PARAMETERS
from fedjob_protocol._tables.patients import (
    counted_unit,
    patient_total,
)
from fedjob_workloads._studies.design.model_matrix import BLOCK_ROWS

_EXCEPTION: Final = "or write `statistics: {allowSmallGroups: true}` in the site's policy"


def check_examples(split: Split, cell: int, *, has_classes: bool) -> None:
    """Raise `RefusedError` if few examples have some class, or stand out in an input that is no pixel."""
    inputs = split.x if split.image is None and split.x.ndim == 2 else np.zeros((len(split), 0))
    columns = (split.y if has_classes else split.y.astype(float), *inputs.T)
    are_few = patient_total(len(split), split.patients) < cell
    if cell > 1 and (are_few or any(singles_out(column, cell, split.patients) for column in columns)):
        unit = "examples" if split.patients is None else "patients"
        found = f"fewer than {cell} {unit} have some class, or some value of an input"
        raise RefusedError(f"statistics.allowSmallGroups: {found}; remove them from the site's data, {_EXCEPTION}")
    check_combinations(lambda rows: inputs[rows], split.y, cell, split.patients)


def check_combinations(inputs_of: Callable[[slice], Array], y: Array, cell: int, patients: Array | None) -> None:
    """Raise `RefusedError` if a weighted sum of inputs and outcome is zero in all but a few patients."""

    def blocks() -> Iterator[Array]:
        for rows in (slice(begin, begin + BLOCK_ROWS) for begin in range(0, len(y), BLOCK_ROWS)):
            yield np.column_stack([np.ones(len(y[rows])), inputs_of(rows), y[rows]])

    # A wide table always has such a sum, but one has to know its rows to find it.
    width = inputs_of(slice(1)).shape[1]
    if width >= (patient_total(len(y), patients) - cell) / 2:
        patients = None
    is_narrow = width < min((len(y) - cell) / 2, MAX_PARAMETERS)
    if cell > 1 and is_narrow and concealment(blocks, cell, patients) < EXACT:
        found = f"together, the columns single out fewer than {cell} {counted_unit(patients)}"
        raise RefusedError(
            f"statistics.allowSmallGroups: {found}; remove one that nearly follows from others, {_EXCEPTION}"
        )
