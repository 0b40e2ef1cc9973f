"""A site's sums for a step of Newton's method, and the limits on them."""

from collections.abc import Collection, Iterable

import numpy as np

from fedjob_client.data._groups import singles_out
from fedjob_client.data._offer import small_groups_rule
from fedjob_client.data.dataset import Array, Split
from fedjob_client.data.disclosure import Disclosure
from fedjob_client.errors import RefusedError, SettingsError
from fedjob_client.models.cox import PartialLikelihood
from fedjob_client.trainer import Params
from fedjob_protocol.tables.fit import MAX_PARAMETERS
from fedjob_protocol.tables.preparation import Preparation
from fedjob_protocol.tables.summary import Outcome


def derivatives(train: Split, at: Array, preparation: Preparation) -> Params:
    """Return loss, score and information of the rows at some coefficients, as `newton.sums_schema` describes them."""
    x, y, found = train.x, train.y, {"rows": np.array(float(len(train)))}
    if preparation.design.outcome is Outcome.SURVIVAL:
        x = x - x.mean(axis=0)  # changes nothing but the rounding
        partial = PartialLikelihood(x @ at, y)
        return found | {
            "loss": np.array(partial.loss),
            "score": partial.score(x),
            "information": partial.information(x),
        }
    x = np.column_stack([x, np.ones(len(y))])
    predictors = x @ at
    if preparation.design.outcome is Outcome.VALUES:
        residuals = y - predictors
        return found | {"loss": np.array(residuals @ residuals / 2), "score": residuals @ x, "information": x.T @ x}
    weights, signs = np.array(preparation.class_weights or (1.0, 1.0))[y], 2.0 * y - 1
    own, other = np.logaddexp(0, -signs * predictors), np.logaddexp(0, signs * predictors)
    residuals = weights * signs * np.exp(-other)
    if preparation.class_weights:
        found["variance"] = (x.T * residuals**2) @ x
    information = (x.T * (weights * np.exp(-own - other))) @ x
    return found | {"loss": np.array(weights @ own), "score": residuals @ x, "information": information}


def check_disclosure(
    rows: int, parameters: int, columns: Iterable[tuple[str, Array]], limits: Disclosure, small: Collection[str] = ()
) -> None:
    """Refuse sums from which rows could be computed. The message names every rule, so one change of the policy does.

    Args:
        rows: Training rows.
        parameters: Coefficients of the model.
        columns: Inputs and outcome, each with the key of its column.
        limits: The site's.
        small: Keys of further columns that have small groups.

    Raises:
        RefusedError: A limit of the site forbids them.
        SettingsError: There are too many parameters for any site.
    """
    if parameters > MAX_PARAMETERS:
        found = f"the columns give {parameters} parameters, more than {MAX_PARAMETERS}"
        raise SettingsError(f"strategy Newton: {found}; list some in data.parameters.ignore, or use FedAvg")
    rules = []
    if parameters > limits.max_parameter_ratio * rows:
        found = f"{parameters} parameters are more than {limits.max_parameter_ratio:g} times this site's {rows} rows"
        rules.append(f"statistics.maxParameterRatio: {found}")
    if not limits.allow_small_groups:
        small = {*small, *(key for key, values in columns if singles_out(values, limits.min_cell))}
    if small:
        rules.append(small_groups_rule(small, limits.min_cell))
    if rules:
        raise RefusedError(f"{'; '.join(rules)}; use fewer columns, or state the exception in the site's policy")
