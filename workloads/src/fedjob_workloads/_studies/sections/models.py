"""Choose the class that fits a study's regression: Cox, ordinal, mixed, stratified, or a generalised linear model.

The sections of a study call `model_of` with the *view*, which has the formula and the kind of outcome that round 1 has
found. They then use any kind through the interface `Model`.
"""

from fedjob_protocol._schemas.study_settings import COX, FINE_GRAY, NEGATIVE_BINOMIAL, ORDINAL
from fedjob_workloads._studies.competing.fine_gray import FineGrayModel
from fedjob_workloads._studies.mixed.model import LinearMixedModel, LogisticMixedModel
from fedjob_workloads._studies.propensity.weights import weights_of
from fedjob_workloads._studies.regression.glm import GlmModel
from fedjob_workloads._studies.regression.model import Model
from fedjob_workloads._studies.regression.negative_binomial import NegativeBinomialModel
from fedjob_workloads._studies.regression.ordinal import OrdinalModel
from fedjob_workloads._studies.regression.stratified import StratifiedModel
from fedjob_workloads._studies.rounds.view import View
from fedjob_workloads._studies.survival.cox import CoxModel


def model_of(view: View) -> Model:
    """Return the kind of regression for a study's formula and outcome."""
    if view.parameters.model == FINE_GRAY:
        return FineGrayModel(view)
    if view.outcome.model == COX:
        return CoxModel(view, weights_of(view))

    if view.outcome.model == ORDINAL:
        return OrdinalModel(view)
    if view.outcome.model == NEGATIVE_BINOMIAL:
        return NegativeBinomialModel(view)
    if view.formula.has_random_intercept:
        return LinearMixedModel(view) if view.outcome.model == "linear" else LogisticMixedModel(view)
    if view.formula.has_site_intercepts:
        return StratifiedModel(view, weights_of(view))
    return GlmModel(view, weights_of(view))
