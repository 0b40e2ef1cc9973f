"""Notice an objective whose mode contradicts the usual meaning of its metric."""

from typing import Final

from fedjob_operator._api.spec import FederatedJobSpec
from fedjob_operator._api.types import ObjectiveMode

_USUAL_MODES: Final = dict.fromkeys(("accuracy", "auc", "r2"), ObjectiveMode.MAX) | dict.fromkeys(
    ("loss", "mae", "mse", "rmse"), ObjectiveMode.MIN
)


def reversed_objective(spec: FederatedJobSpec) -> str | None:
    """Return the message for an objective that would make the worst model the best."""
    if (objective := spec.objective) is None or _USUAL_MODES.get(objective.metric, objective.mode) is objective.mode:
        return None
    usual = _USUAL_MODES[objective.metric]
    found = f"a {'higher' if usual is ObjectiveMode.MAX else 'lower'} {objective.metric} is better"
    return f"{found}, so the mode {objective.mode} selects the worst model; set spec.objective.mode to {usual}"
