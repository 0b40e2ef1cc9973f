"""The table and the functions for Newton's method of earlier releases, for code that still imports them.

The functions forward to the families of regressions, and to the site's limits on disclosure.
"""

from collections.abc import Collection, Iterable
from typing import Any

import numpy as np
from typing_extensions import override

from fedjob_client._datasets.disclosure import Disclosure
from fedjob_client._models.cox import CoxRegression
from fedjob_client._models.family import Family
from fedjob_client._models.linear import LinearRegression
from fedjob_client._models.logistic import LogisticRegression
from fedjob_client._tables import site_table
from fedjob_client._tables.limits import REMEDY, check_limits, check_parameters
from fedjob_client._tables.workload import trainer_part_of_model
from fedjob_client.data.dataset import Array, Split
from fedjob_client.trainer import Params
from fedjob_protocol._tables.fit import NEWTON
from fedjob_protocol._tables.preparation import Preparation


class _AnyTable(type):
    """Lets the released class stand for the tables of all workloads."""

    @override
    def __call__(cls, *arguments: Any, **named: Any) -> Any:
        if cls is not SiteTable:  # a user's subclass
            return super().__call__(*arguments, **named)
        model = arguments[1] if len(arguments) > 1 else named.get("model")
        return trainer_part_of_model(model).table_type(*arguments, **named)

    @override
    def __instancecheck__(cls, instance: object) -> bool:
        return type.__instancecheck__(site_table.SiteTable if cls is SiteTable else cls, instance)


class SiteTable(site_table.SiteTable, metaclass=_AnyTable):
    """A client's table, read as its model needs it."""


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
