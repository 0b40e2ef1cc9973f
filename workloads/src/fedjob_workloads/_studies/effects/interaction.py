"""Test whether the effect of a treatment depends on a modifier, on the scale of the model.

With ``arm * sex``, that is the regression's own test of ``arm:sex``. With ``arm * sex * stage``, all terms with both
``arm`` and ``sex`` are tested together. In ``sex + arm:sex``, the coefficients are the effects themselves and not their
differences, so the subgroups' effects are compared.
"""

from collections.abc import Sequence

import numpy as np

from fedjob_protocol._numerics.array_types import Floats
from fedjob_protocol._tables.fit import HypothesisTest
from fedjob_workloads._studies.effects.contrasts import Fitted
from fedjob_workloads._studies.effects.treatment import Treatment
from fedjob_workloads._studies.regression.hypothesis_tests import wald_test
from fedjob_workloads._tables.formula.terms import label
from fedjob_workloads._tables.formula.tree import Node


def interaction_test(
    treatment: Treatment, modifier: Node, fitted: Fitted, tests: Sequence[HypothesisTest], shifts: Sequence[Floats]
) -> HypothesisTest | None:
    """Return the test, given those of the regression's terms, and the arms' contrasts in each subgroup."""
    name = label((treatment.variable, modifier))
    keys = {term: {variable.key for variable in term} for term in treatment.terms}
    terms = [term for term in keys if modifier.key in keys[term]]
    if not all(keys[term] - {modifier.key} in keys.values() for term in terms):
        if len(shifts) < 2:
            return None
        return _wald_test(name, fitted, np.concatenate([shift - shifts[0] for shift in shifts[1:]]))
    if len(terms) == 1:
        return next((test for test in tests if test.name == label(terms[0])), None)
    is_tested = [column.term in terms for column in fitted.design.columns]
    return _wald_test(name, fitted, np.eye(len(is_tested))[is_tested])


def _wald_test(name: str, fitted: Fitted, contrasts: Floats) -> HypothesisTest | None:
    if any(map(fitted.obstacle, contrasts)):
        return None
    covariance = contrasts @ fitted.covariance @ contrasts.T
    degrees = fitted.estimates.between_sites(np.nonzero(contrasts)[1]) or fitted.estimates.cluster_degrees
    return wald_test(name, contrasts @ fitted.coefficients, covariance, degrees, singular=1e-12)
