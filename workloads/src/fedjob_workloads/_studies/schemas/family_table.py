"""The traits of each family of regressions, which a study may name as its ``model``.

Made by `make generate` from the attribute ``traits`` of each family's class: change that.
"""

from collections.abc import Mapping
from typing import Final

from fedjob_protocol._tables.summary import Outcome
from fedjob_protocol.declaration import Link, ModelTraits, StudyMethod

FAMILIES: Final[Mapping[str, ModelTraits]] = {
    "cox": ModelTraits(
        title="Cox regression",
        outcome=Outcome.SURVIVAL,
        link=Link.CLOGLOG,
        has_intercept=False,
        has_baseline_hazard=True,
        methods=(StudyMethod.EFFECTS, StudyMethod.VALIDATION, StudyMethod.PROPENSITY),
        ratio="hazard ratio",
        assumptions="It was stratified by site, with Efron's method for ties; proportional hazards were "
        "assumed, not tested.",
        is_regression=True,
    ),
    "finegray": ModelTraits(
        title="Fine\u2013Gray regression",
        link=Link.CLOGLOG,
        has_intercept=False,
        has_baseline_hazard=True,
        models_subdistribution=True,
        ratio="subdistribution hazard ratio",
    ),
    "linear": ModelTraits(
        title="Linear regression",
        outcome=Outcome.VALUES,
        link=Link.IDENTITY,
        has_identity_link=True,
        methods=(
            StudyMethod.EFFECTS,
            StudyMethod.VALIDATION,
            StudyMethod.PROPENSITY,
            StudyMethod.SITE_INTERCEPTS,
            StudyMethod.RANDOM_INTERCEPT,
            StudyMethod.POOLING,
        ),
        has_dispersion=True,
        learning_rate=0.01,
        is_regression=True,
        is_dense=True,
        has_example_gradients=True,
        gpu_library="numba",
    ),
    "logistic": ModelTraits(
        title="Logistic regression",
        is_binary=True,
        link=Link.LOGIT,
        methods=(
            StudyMethod.EFFECTS,
            StudyMethod.VALIDATION,
            StudyMethod.PROPENSITY,
            StudyMethod.SITE_INTERCEPTS,
            StudyMethod.RANDOM_INTERCEPT,
            StudyMethod.POOLING,
        ),
        ratio="odds ratio",
        predictor="log odds",
        is_regression=True,
        is_dense=True,
        has_example_gradients=True,
        gpu_library="numba",
    ),
    "negbin": ModelTraits(
        title="Negative binomial regression",
        minimum=0.0,
        is_count=True,
        allows_overdispersion=True,
        link=Link.LOG,
        methods=(StudyMethod.EFFECTS, StudyMethod.SITE_INTERCEPTS),
        ratio="rate ratio",
        predictor="log rate",
    ),
    "ordinal": ModelTraits(
        title="Proportional-odds regression",
        link=Link.LOGIT,
        has_intercept=False,
        has_thresholds=True,
        ratio="common odds ratio",
    ),
    "poisson": ModelTraits(
        title="Poisson regression",
        outcome=Outcome.VALUES,
        minimum=0.0,
        is_count=True,
        link=Link.LOG,
        methods=(
            StudyMethod.EFFECTS,
            StudyMethod.VALIDATION,
            StudyMethod.PROPENSITY,
            StudyMethod.SITE_INTERCEPTS,
            StudyMethod.POOLING,
        ),
        ratio="rate ratio",
        predictor="log rate",
        learning_rate=0.01,
        is_regression=True,
        is_dense=True,
    ),
}
