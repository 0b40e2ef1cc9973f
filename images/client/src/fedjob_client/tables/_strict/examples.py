"""Apply the rule on small groups to the examples of a model without a formula."""

from collections.abc import Callable, Iterator
from typing import Final

import numpy as np

from fedjob_client.data._groups import singles_out
from fedjob_client.data.dataset import Array, Split
from fedjob_client.errors import RefusedError
from fedjob_client.tables._strict.leverage import EXACT, concealment
from fedjob_protocol._study.design import BLOCK_ROWS
from fedjob_protocol.tables.fit import MAX_PARAMETERS

_EXCEPTION: Final = "or write `statistics: {allowSmallGroups: true}` in the site's policy"


def check_examples(split: Split, cell: int, *, has_classes: bool) -> None:
    """Raise `RefusedError` if few examples have some class, or stand out in an input that is no pixel."""
    inputs = split.x if split.image is None and split.x.ndim == 2 else np.zeros((len(split), 0))
    columns = (split.y if has_classes else split.y.astype(float), *inputs.T)
    if cell > 1 and (len(split) < cell or any(singles_out(column, cell) for column in columns)):
        found = f"fewer than {cell} examples have some class, or some value of an input"
        raise RefusedError(f"statistics.allowSmallGroups: {found}; remove them from the site's data, {_EXCEPTION}")
    check_combinations(lambda rows: inputs[rows], split.y, cell)


def check_combinations(inputs_of: Callable[[slice], Array], y: Array, cell: int) -> None:
    """Raise `RefusedError` if a weighted sum of inputs and outcome is zero in all but a few rows."""

    def blocks() -> Iterator[Array]:
        for rows in (slice(begin, begin + BLOCK_ROWS) for begin in range(0, len(y), BLOCK_ROWS)):
            yield np.column_stack([np.ones(len(y[rows])), inputs_of(rows), y[rows]])

    # A wide table always has such a sum, but one has to know its rows to find it.
    is_narrow = inputs_of(slice(1)).shape[1] < min((len(y) - cell) / 2, MAX_PARAMETERS)
    if cell > 1 and is_narrow and concealment(blocks, cell) < EXACT:
        found = f"together, the columns single out fewer than {cell} rows"
        raise RefusedError(
            f"statistics.allowSmallGroups: {found}; remove one that nearly follows from others, {_EXCEPTION}"
        )
