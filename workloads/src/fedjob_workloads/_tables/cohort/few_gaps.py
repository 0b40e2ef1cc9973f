"""Choose the patients with missing values whom a new cohort leaves out. This module does no I/O.

If three patients lack an outcome, the rows of its model differ from the cohort by these three, so a project refuses it.
A *row set* has the rows with a value in all columns of one listed model. Wherever two of them differ by few of the
site's patients, these are left out. So a column with many gaps costs the other models nothing.

The choice follows from where values are missing, and never from the values.
"""

from collections.abc import Iterable, Mapping, Sequence
from itertools import combinations
from typing import Final

import numpy as np

from fedjob_client._policy.cohort_state import Gap
from fedjob_client.data.dataset import Array
from fedjob_protocol._federation.projects import FEW_GAPS
from fedjob_protocol._numerics.patients import count_patients

_MAX_SHARE: Final = 0.1


def few_gaps(
    models: Iterable[Sequence[str]], lacks: Mapping[str, Array], sample: Array, patients: Array | None, min_cell: int
) -> tuple[Gap, ...]:
    """Return the gaps to leave out of a sample, the rarest first. ``lacks`` flags the missing values by column."""
    row_sets = sorted({(), *(tuple(key for key in keys if (lacks[key] & sample).any()) for keys in models)})
    pairs = [(_between(first, second), _between(second, first)) for first, second in combinations(row_sets, 2)]
    allowed = max(min_cell - 1, _MAX_SHARE * count_patients(sample, patients))
    chosen: list[Gap] = []
    remaining = sample.copy()
    while True:
        sizes = {pair: count_patients(remaining & rows_with(pair, lacks), patients) for pair in pairs}
        pairs = [pair for pair in pairs if sizes[pair]]
        rarest = min(pairs, key=sizes.__getitem__, default=None)
        if rarest is None or sizes[rarest] >= FEW_GAPS * min_cell or sizes[rarest] > allowed:
            return tuple(chosen)
        chosen += [gap for gap in rarest if (remaining & rows_with([gap], lacks)).any()]
        remaining &= ~rows_with(rarest, lacks)
        allowed -= sizes[rarest]


def rows_with(gaps: Iterable[Gap], lacks: Mapping[str, Array]) -> Array:
    """Flag the rows that have one of some gaps."""

    def lack_any(keys: Sequence[str]) -> Array:
        return np.asarray(np.any([lacks[key] for key in keys], axis=0))

    return np.asarray(np.any([lack_any(gap.lacks) & ~lack_any(gap.has) for gap in gaps if gap.lacks], axis=0))


def _between(first: Sequence[str], second: Sequence[str]) -> Gap:
    """Return the gap of the rows that are in the first row set, but not in the second."""
    return Gap(has=tuple(first), lacks=tuple(key for key in second if key not in first))
