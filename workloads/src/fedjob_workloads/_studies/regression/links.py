"""Turn a linear predictor into a mean or a risk.

The predictor of a Cox model includes the logarithm of the baseline's cumulative hazard here. With a baseline survival
of 0.8 and a hazard ratio of 2, it is log(0.223 * 2), and the risk is 1 - 0.8², or 0.36.
"""

from collections.abc import Callable, Mapping
from typing import Final, NamedTuple

import numpy as np

from fedjob_protocol._numerics.array_types import Floats
from fedjob_protocol.declaration import Link
from fedjob_workloads._studies.schemas.families import family_traits
from fedjob_workloads._tables.formula.tree import FormulaError


def logistic(predictors: Floats) -> Floats:
    """Return the probabilities for some log odds."""
    return np.asarray(np.exp(-np.logaddexp(0, -predictors)))


def risk_by_time(predictors: Floats) -> Floats:
    """Return the risks for some logarithms of cumulative hazards."""
    return np.asarray(-np.expm1(-np.exp(np.minimum(predictors, 50))))


class LinkFunctions(NamedTuple):
    """The mathematics of a link."""

    inverse: Callable[[Floats], Floats]
    largest_predictor: float
    """Beyond this, the sums of a validation could overflow."""
    canonical_family: str | None
    """The built-in regression whose likelihood gives the mean and its slope, whatever the family's own variance."""


LINKS: Final[Mapping[Link, LinkFunctions]] = {
    Link.IDENTITY: LinkFunctions(np.positive, 1e12, "linear"),
    Link.LOG: LinkFunctions(np.exp, 25.0, "poisson"),
    Link.LOGIT: LinkFunctions(logistic, 100.0, "logistic"),
    Link.CLOGLOG: LinkFunctions(risk_by_time, 100.0, None),
}


def link_of(model: str) -> LinkFunctions:
    """Return the link of a family; raise `FormulaError` if it has none, as in the report of a later release."""
    link = family_traits(model).link
    if link is None:
        raise FormulaError(f"the model {model} has no known link; use the release that fitted it")
    return LINKS[link]
