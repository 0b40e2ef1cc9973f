"""Combine the sites' own estimates of one effect in a meta-analysis, and measure how much they differ.

The aggregator does this for a study with ``siteEstimates``, and the report repeats it if it hides a site. The method
is that of DerSimonian and Laird, Controlled Clinical Trials 7, 1986.

Suppose that two sites estimate 0 and 2, each with the standard error 1 and so with the weight 1. The common effect is
1. Cochran's Q, the weighted sum of the squared distances from it, is 2, where chance alone would give 1. So I², the
share that chance does not explain, is 50 %, and the variance τ² of the true effects is 1. The mean under random
effects adds τ² to each site's variance, which raises its standard error from 0.71 to 1.
"""

from collections.abc import Sequence

import numpy as np

from fedjob_protocol._numerics.array_types import Floats
from fedjob_workloads._studies.regression.hypothesis_tests import chi_squared_test
from fedjob_workloads._studies.schemas.result import Heterogeneity, SiteEffect, term_name
from fedjob_workloads._tables.schemas.estimates import Effect, Part


def meta_analysis(parts: tuple[Part, ...], sites: Sequence[SiteEffect]) -> Heterogeneity:
    """Combine the sites that have an estimate of the coefficient which ``parts`` names."""
    effects = [site.effect for site in sites if not site.effect.reason]  # a reason says why there is no estimate
    known = [(effect.estimate, effect.standard_error) for effect in effects]
    if len(known) < 2:
        return Heterogeneity(parts=parts, sites=tuple(sites))
    estimates, errors = np.array(known, dtype=float).T
    weights = errors**-2
    degrees = len(known) - 1
    distances = estimates - np.average(estimates, weights=weights)
    q = float(weights @ distances**2)
    # This equals sum(w)² - sum(w²), a difference that would lose its digits if one site has nearly all the weight.
    cross_products = 2 * weights[1:] @ np.cumsum(weights)[:-1]
    tau_squared = max(q - degrees, 0) * weights.sum() / cross_products
    return Heterogeneity(
        parts=parts,
        sites=tuple(sites),
        common=_weighted_mean(estimates, weights),
        random=_weighted_mean(estimates, 1 / (errors**2 + tau_squared)),
        test=chi_squared_test(term_name(parts), "CochranQ", q, degrees),
        i_squared=1 - degrees / max(q, degrees),
        tau_squared=tau_squared,
    )


def _weighted_mean(values: Floats, weights: Floats) -> Effect:
    return Effect(estimate=np.average(values, weights=weights), standard_error=weights.sum() ** -0.5)
