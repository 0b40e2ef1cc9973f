"""Fit a regression to the rows of one site, as the strategy Newton does to those of all.

With ``training.localBaseline``, this fit is the model that the site would have had alone. It is computed once, at the
first evaluation, and compared with the federated fit on the site's held-out rows.
"""

from typing import Final

import numpy as np

from fedjob_client._training.baseline_files import LoneModel
from fedjob_client.trainer import Params
from fedjob_protocol._tables.fit import FitState
from fedjob_protocol._tables.preparation import Preparation
from fedjob_protocol._tables.summary import Outcome
from fedjob_protocol.algorithms import State, Totals
from fedjob_workloads._tables.newton.reasons import SEPARATED
from fedjob_workloads._tables.newton.strategy import Newton, sums_of
from fedjob_workloads._tables.site.rows import PreparedRows

MAX_STEPS: Final = 200
NO_FIT: Final = "its own rows have no fit: "
"""The reasons after this name no column: that could reveal a small group of patients which the site has hidden."""


def own_fit(rows: PreparedRows, preparation: Preparation, like: Params, ridge: float) -> LoneModel:
    """Return the fit in the shapes of ``like``. A column that is constant or follows from others is left out."""
    _, y = rows.examples
    if preparation.design.outcome is Outcome.CLASSES and len(np.unique(y)) < 2:
        return LoneModel(problem=f"{NO_FIT}they have only one class")
    newton = Newton(ridge=ridge, omit_inestimable=True)
    state = State(model={name: np.zeros(array.shape) for name, array in like.items()}, preparation=preparation)
    for _ in range(MAX_STEPS):
        totals = Totals(sums_of(rows, state), weights={0: 1}, num_clients=1)
        state = newton.update(state, totals)
        assert state.fit is not None
        has_separating_column = any(column.reason == SEPARATED for column in state.fit.inestimable or ())
        if state.fit.state is FitState.SEPARATED or has_separating_column:
            remedy = "" if ridge else "; the strategy's parameter ridge gives one"
            return LoneModel(problem=f"{NO_FIT}some columns separate the outcomes{remedy}")
        if state.fit.state is FitState.COLLINEAR:
            return LoneModel(problem=f"{NO_FIT}they do not determine the coefficients")
        if state.fit.state is FitState.CONVERGED:
            return LoneModel(params=dict(state.model))
    return LoneModel(problem=f"{NO_FIT}it has not converged in {MAX_STEPS} steps")
