"""Notice an objective whose mode contradicts the usual meaning of its metric.

``spec.objective`` names the metric that selects the best model, and its mode says whether to maximise or minimise it. A
job with ``loss`` and ``Max`` gets a warning in its status, unless its workload refuses it.
"""

from typing import Final

from fedjob_operator._api.spec import FederatedJobSpec
from fedjob_operator._api.types import ObjectiveMode

_USUAL_MODES: Final = {
    **dict.fromkeys(("accuracy", "auc", "r2"), ObjectiveMode.MAX),
    **dict.fromkeys(("loss", "mae", "mse", "rmse"), ObjectiveMode.MIN),
}


def reversed_objective(spec: FederatedJobSpec) -> str | None:
    """Return the message for an objective that would make the worst model the best."""
    objective = spec.objective
    if objective is None:
        return None
    usual = _USUAL_MODES.get(objective.metric)
    if usual is None or usual is objective.mode:
        return None
    direction = "higher" if usual is ObjectiveMode.MAX else "lower"
    fact = f"a {direction} {objective.metric} is better"
    return f"{fact}, so the mode {objective.mode} selects the worst model; set spec.objective.mode to {usual}"
