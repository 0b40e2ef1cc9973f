"""A site's sums for a step of Newton's method, and the limits on them."""

from collections.abc import Iterable

import numpy as np

from fedjob_client.data.dataset import Array, Split
from fedjob_client.data.disclosure import Disclosure
from fedjob_client.errors import RefusedError, SettingsError
from fedjob_client.models.cox import PartialLikelihood
from fedjob_client.trainer import Params
from fedjob_protocol.errors import shortened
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


def check_disclosure(rows: int, parameters: int, columns: Iterable[tuple[str, Array]], limits: Disclosure) -> None:
    """Refuse sums from which rows could be computed. The message names every rule, so one change of the policy does.

    Args:
        rows: Training rows.
        parameters: Coefficients of the model.
        columns: Inputs and outcome, each with the key of its column.
        limits: The site's.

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
    small = (
        () if limits.allow_small_groups else {key for key, values in columns if _singles_out(values, limits.min_cell)}
    )
    if small:
        found = f"fewer than {limits.min_cell} rows have some value of {shortened(sorted(small), 5)}"
        rules.append(f"statistics.allowSmallGroups: {found}, and Newton would send their sums")
    if rules:
        raise RefusedError(f"{'; '.join(rules)}; use fewer columns, or state the exception in the site's policy")


def _singles_out(values: Array, cell: int) -> bool:
    """Return whether few rows have some code, or differ from the usual number."""
    counts = np.unique(values, return_counts=True)[1]
    return len(counts) > 1 and bool((len(values) - counts.max() if values.dtype.kind == "f" else counts.min()) < cell)
