"""Turn each row's propensity e into a weight.

The estimands are those of Li, Morgan and Zaslavsky (JASA 113, 2018)::

    estimand  patients                        treated  untreated    with e = 0.2
    ATE       all                             1 / e    1 / (1 - e)  5 and 1.25
    ATT       the treated                     1        e / (1 - e)  1 and 0.25
    ATO       those who could get either arm  1 - e    e            0.8 and 0.2

All are computed from the odds against a row's own arm, so that no subtraction loses digits.
"""

from typing import Any, Final, NamedTuple

import numpy as np

from fedjob_protocol._numerics.array_types import Floats

_LARGEST_LOG_ODDS: Final = 30.0
"""Keeps weights positive and finite. R's ``binomial`` has the same limit."""


class WeightedRows(NamedTuple):
    """The figures of a site's rows, each of the shape ``(rows,)``."""

    is_treated: Any
    propensities: Floats
    weights: Floats
    slopes: Floats
    """The derivative of the weight's logarithm with respect to the log odds of treatment."""


def weighted_rows(estimand: str, is_treated: Any, log_odds: Floats) -> WeightedRows:
    """Return the weights for some log odds of treatment."""
    log_odds = np.clip(log_odds, -_LARGEST_LOG_ODDS, _LARGEST_LOG_ODDS)
    signs = np.where(is_treated, -1.0, 1.0)
    odds_against = np.exp(signs * log_odds)
    if estimand == "ATE":
        weights = 1 + odds_against
        slopes = signs * odds_against / weights
    elif estimand == "ATT":
        weights = np.where(is_treated, 1.0, odds_against)
        slopes = np.where(is_treated, 0.0, 1.0)
    else:
        weights = odds_against / (1 + odds_against)
        slopes = signs / (1 + odds_against)
    return WeightedRows(is_treated, 1 / (1 + np.exp(-log_odds)), weights, slopes)
