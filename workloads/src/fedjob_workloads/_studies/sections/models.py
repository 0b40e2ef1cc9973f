"""Choose the class that fits a study's regression: Cox, ordinal, mixed, stratified, or a generalised linear model.

The sections of a study call `model_of` with the view, which has the kind of outcome that round 1 has found. They then
use any kind through the interface `Model`.
"""

from collections.abc import Mapping
from typing import Final

from fedjob_protocol._registry.builtin import STUDY_FAMILIES, implementation
from fedjob_protocol.declaration import Link
from fedjob_workloads._studies.mixed.model import LinearMixedModel, LogisticMixedModel
from fedjob_workloads._studies.propensity.weights import weights_of
from fedjob_workloads._studies.regression.glm import GlmModel
from fedjob_workloads._studies.regression.model import Model
from fedjob_workloads._studies.regression.stratified import StratifiedModel
from fedjob_workloads._studies.rounds.view import View
from fedjob_workloads._studies.survival.cox import CoxModel

_MIXED_MODELS: Final[Mapping[Link | None, type[Model]]] = {
    Link.IDENTITY: LinearMixedModel,
    Link.LOGIT: LogisticMixedModel,
}


def model_of(view: View) -> Model:
    """Return the kind of regression for a study's formula and outcome."""
    stated = view.parameters.model
    if stated is not None and stated in STUDY_FAMILIES:
        kind: type[Model] = implementation(stated)
        return kind(view, weights_of(view))
    if view.outcome.family.has_baseline_hazard:
        return CoxModel(view, weights_of(view))
    if view.formula.has_random_intercept:
        return _MIXED_MODELS[view.outcome.family.link](view)
    if view.formula.has_site_intercepts:
        return StratifiedModel(view, weights_of(view))
    return GlmModel(view, weights_of(view))
