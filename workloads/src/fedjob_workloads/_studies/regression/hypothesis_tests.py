"""Turn a test statistic into the record with its p value, as the results of a study store it.

The aggregator calls these for the tests of a formula's terms, of survival curves, and of differences between sites.
``name`` says what was tested, and ``degrees`` are degrees of freedom.
"""

from typing import Literal

import numpy as np

from fedjob_protocol._numerics.array_types import Floats
from fedjob_protocol._numerics.distributions import chi_squared_tail, f_tail
from fedjob_protocol._tables.fit import HypothesisTest


def f_test(name: str, statistic: float, degrees: int, residual: int) -> HypothesisTest:
    """Return the test of a ratio of variances, whose denominator has ``residual`` degrees of freedom."""
    return HypothesisTest(
        name=name,
        method="F",
        statistic=statistic,
        degrees_of_freedom=degrees,
        residual_degrees_of_freedom=residual,
        p=f_tail(statistic, degrees, residual),
    )


def chi_squared_test(
    name: str,
    method: Literal["LikelihoodRatio", "Wald", "Score", "LogRank", "CochranQ", "Gray"],
    statistic: float,
    degrees: int,
) -> HypothesisTest:
    """Return the test of a statistic that has a chi-squared distribution under the null hypothesis."""
    p = chi_squared_tail(statistic, degrees)
    return HypothesisTest(name=name, method=method, statistic=statistic, degrees_of_freedom=degrees, p=p)


def wald_test(
    name: str, values: Floats, covariance: Floats, cluster_degrees: int | None, singular: float = 1e-10
) -> HypothesisTest | None:
    """Test that some estimates are all 0: by chi-squared, or by F if their covariance comes from a few clusters.

    There is no test if the smallest eigenvalue of the covariance is at most the share ``singular`` of the largest. It
    then has no inverse, as with fewer clusters than estimates.
    """
    eigenvalues = np.linalg.eigvalsh(covariance)
    if eigenvalues[0] <= singular * eigenvalues[-1]:
        return None
    statistic = float(values @ np.linalg.solve(covariance, values))
    if cluster_degrees:
        return f_test(name, statistic / len(values), len(values), cluster_degrees)
    return chi_squared_test(name, "Wald", statistic, len(values))
