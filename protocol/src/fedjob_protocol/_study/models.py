"""Choose the kind of regression."""

from fedjob_protocol._study.glm import GlmModel
from fedjob_protocol._study.mixed.model import LinearMixedModel, LogisticMixedModel
from fedjob_protocol._study.model import Model
from fedjob_protocol._study.ordinal import OrdinalModel
from fedjob_protocol._study.parameters import COX, ORDINAL
from fedjob_protocol._study.plan import Plan
from fedjob_protocol._study.survival.cox import CoxModel


def model_of(plan: Plan) -> Model:
    """Return the one that fits a study's formula."""
    if plan.outcome.model == COX:
        return CoxModel(plan)

    if plan.outcome.model == ORDINAL:
        return OrdinalModel(plan)
    if plan.formula.has_random_intercept:
        return LinearMixedModel(plan) if plan.outcome.model == "linear" else LogisticMixedModel(plan)
    return GlmModel(plan)
