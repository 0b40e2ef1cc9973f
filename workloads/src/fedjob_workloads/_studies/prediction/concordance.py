"""Count the pairs of patients that a model orders rightly, for the AUC and Harrell's concordance.

A pair is *comparable* if one patient is known to have had the event before the other. A row's *lead* is its rightly
ordered pairs less its wrongly ordered ones. With 5 pairs right, 1 wrong and 2 tied, the concordance is (1 + 4/8) / 2.
Errors are those of the infinitesimal jackknife, as in R's ``concordance``, and need only sums over the rows.

A site can compare only its own patients. Pairs from different sites are compared in a *histogram* of the log odds.
"""

import math
from typing import Any, Final

import numpy as np

from fedjob_protocol._numerics.array_types import Floats

PAIR_SUMS: Final = 5
BINS: Final = 1024
_DEVIATIONS: Final = 5.0
"""The bins span this many standard deviations of the log odds on either side of their mean."""


def ranks(predictors: Floats) -> Any:
    """Number the distinct predictors from 0. Those that differ by a rounding error, as 0.1 + 0.2 and 0.3, are tied."""
    distinct, positions = np.unique(predictors, return_inverse=True)
    is_new = np.diff(distinct, prepend=distinct[0]) > 1e-13 * np.abs(distinct).max()
    return is_new.cumsum()[positions]


def pair_sums(times: Floats, events: Floats, predictors: Floats, weights: Floats) -> Floats:
    """Return the sums of the rows' leads a and pairs m, and of a², a m and m². A pair weighs its rows' product."""
    _, time_ranks = np.unique(times, return_inverse=True)
    _, order = np.unique(2 * time_ranks + (events == 0), return_inverse=True)  # events precede tied censoring
    scores = ranks(predictors)
    as_later = _against_earlier(order, scores, weights * events)
    as_earlier = _against_earlier(order.max() - order, scores.max() - scores, weights) * events
    leads, pairs = (as_later + as_earlier) * weights
    return np.array([leads.sum(), pairs.sum(), leads @ leads, leads @ pairs, pairs @ pairs])


def _against_earlier(order: Any, scores: Any, weights: Floats) -> Floats:
    """Return ``(2, rows)``: the weight of earlier rows with higher scores less that with lower, and that of all.

    As in a merge sort, each pair meets once: at the highest bit in which its positions in the order differ.
    """
    sums = np.zeros((2, len(order)))
    width = int(scores.max()) + 1
    for bit in range(int(order.max()).bit_length()):
        is_later = (order >> bit) & 1
        blocks = order >> (bit + 1)
        _, cells = np.unique(blocks * width + scores, return_inverse=True)
        earlier = weights * (1 - is_later)
        by_cell = np.bincount(cells, earlier)
        by_block = np.bincount(blocks, earlier)
        higher = by_block.cumsum()[blocks] - by_cell.cumsum()[cells]
        lower = by_block[blocks] - higher - by_cell[cells]
        sums += np.array([higher - lower, by_block[blocks]]) * is_later
    return sums


def concordance(sums: Floats) -> tuple[float, float]:
    """Return the concordance and its standard error, given totals of `pair_sums` with any pair."""
    leads, pairs, squared_leads, products, squared_pairs = sums.tolist()
    somers = leads / pairs
    variance = squared_leads - 2 * somers * products + somers**2 * squared_pairs
    return (1 + somers) / 2, math.sqrt(max(variance, 0)) / pairs


def histogram(standardised: Floats, events: Floats) -> Floats:
    """Return the rows without and with the event in each bin, as ``(2, BINS)``."""
    bins = np.clip((standardised / _DEVIATIONS + 1) * BINS / 2, 0, BINS - 1).astype(int)
    return np.array([np.bincount(bins, 1 - events, BINS), np.bincount(bins, events, BINS)])


def binned_pair_sums(counts: Floats) -> Floats:
    """Return the `pair_sums` of the rows in a histogram."""
    without, with_event = counts.sum(axis=1)
    lower_less_higher = 2 * counts.cumsum(axis=1) - counts - counts.sum(axis=1, keepdims=True)
    leads = np.array([-lower_less_higher[1], lower_less_higher[0]])
    pairs = np.array([[with_event], [without]])
    return np.array([(counts * term).sum() for term in (leads, pairs, leads**2, leads * pairs, pairs**2)])
