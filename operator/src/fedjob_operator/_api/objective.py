"""Notice an objective whose mode contradicts the usual meaning of its metric.

``spec.objective`` names the metric that selects the best model, and its mode says whether to maximise or minimise it. A
job with ``loss`` and ``Max`` is refused. The CRD has the same rule, from `USUAL_NAMES`.
"""

import re
from typing import Final

from fedjob_operator._api.spec import FederatedJobSpec
from fedjob_operator._api.types import ObjectiveMode

_PREFIX: Final = "^(clients/)?((eval|val|valid|validation|test)[_/])?"
USUAL_NAMES: Final = {
    ObjectiveMode.MAX: f"{_PREFIX}(accuracy|acc|auc|r2|f1|concordance|sensitivity|specificity|precision|recall|dice)$",
    ObjectiveMode.MIN: f"{_PREFIX}(loss|mae|mse|rmse|perplexity)$",
}
"""For each mode, the pattern of the metrics that only it suits."""


def reversed_objective(spec: FederatedJobSpec) -> str | None:
    """Return the message for an objective that would make the worst model the best."""
    objective = spec.objective
    if objective is None:
        return None
    usual = next((mode for mode, pattern in USUAL_NAMES.items() if re.match(pattern, objective.metric)), None)
    if usual is None or usual is objective.mode:
        return None
    direction = "higher" if usual is ObjectiveMode.MAX else "lower"
    fact = f"a {direction} {objective.metric} is better"
    return f"{fact}, so the mode {objective.mode} selects the worst model; set spec.objective.mode to {usual}"
