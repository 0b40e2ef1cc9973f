"""Functions of earlier releases for Newton's method, for code that still imports them.

They forward to the *families*, the classes for each kind of regression, and to the site's limits on disclosure.
"""

from collections.abc import Collection, Iterable

import numpy as np

from fedjob_client._datasets.disclosure import Disclosure
from fedjob_client._models.cox import CoxRegression
from fedjob_client._models.family import Family
from fedjob_client._models.linear import LinearRegression
from fedjob_client._models.logistic import LogisticRegression
from fedjob_client._tables.limits import REMEDY, check_limits, check_parameters
from fedjob_client.data.dataset import Array, Split
from fedjob_client.trainer import Params
from fedjob_protocol._tables.fit import NEWTON
from fedjob_protocol._tables.preparation import Preparation


def derivatives(train: Split, at: Array, preparation: Preparation) -> Params:
    """Return loss, score and information of the rows at some coefficients."""
    families: list[Family] = [CoxRegression(), LinearRegression(), LogisticRegression()]
    (family,) = (candidate for candidate in families if candidate.traits.outcome is preparation.design.outcome)
    return {
        "rows": np.array(float(len(train))),
        **family.derivatives(np.asarray(train.x), train.y, at, preparation.class_weights),
    }


def check_disclosure(
    rows: int, parameters: int, columns: Iterable[tuple[str, Array]], limits: Disclosure, small: Collection[str] = ()
) -> None:
    """Refuse sums from which rows could be computed."""
    check_parameters(NEWTON, parameters)
    excess = f"{parameters} parameters are more than {limits.max_parameter_ratio:g} times this site's {rows} rows"
    broken_rules = []
    if parameters > limits.max_parameter_ratio * rows:
        broken_rules.append(f"statistics.maxParameterRatio: {excess}; {REMEDY}")
    without_patients = ((key, values, None) for key, values in columns)
    check_limits(broken_rules, without_patients, limits, small, "rows")
