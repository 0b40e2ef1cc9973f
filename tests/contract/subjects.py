"""The jobs that go through every cell. A built-in algorithm is one of them as soon as `make generate` has listed it."""

from dataclasses import dataclass, field

from fedjob_protocol._registry.builtin import STRATEGIES, TRAITS
from fedjob_protocol._registry.model_traits import MODEL_OF_ALGORITHM
from fedjob_protocol.algorithms import Analysis, Traits

_ALONE = {"localBaseline": True}
_TOGETHER = {"vectorize": True}
_UNEQUAL = {"north": {"localSteps": 7}, "south": {"epochs": 2, "batchSize": 16}}
_SMOKER = {"name": "smoker", "categories": [0, 1]}


@dataclass(frozen=True)
class Subject:
    strategy: str
    traits: Traits
    parameters: dict = field(default_factory=dict)
    trainer: str | None = None
    warnings: frozenset = frozenset()
    """Reasons that its status must have, besides those of a study."""
    cohort: str = "logistic"
    """The model whose outcome its tables have."""
    columns: tuple = ()
    """For ``privacy.columns``, besides or instead of the inputs of a cohort."""
    training: dict = field(default_factory=dict)
    group_training: dict = field(default_factory=dict)
    """The own ``training`` of some groups, by their names."""
    outcome: dict | None = None
    """The parameters of its tables, unless it predicts whether a patient is ill."""
    families: tuple = ()
    """The further regressions that its sites allow."""
    statistics: dict = field(default_factory=dict)
    """Further settings of that section in its sites' policies."""
    has_shared_grids: bool = False
    """True if its clients round to the same grids, so that masked uploads are small too."""

    @property
    def rounds_at_random(self):
        return self.training.get("updateType", "").startswith("Int")

    @property
    def has_formula(self):
        return "formula" in self.parameters

    @property
    def model(self):
        if self.strategy in MODEL_OF_ALGORITHM:
            return MODEL_OF_ALGORITHM[self.strategy]
        return "own" if self.trainer else "logistic" if self.traits.trains or self.traits.fits_regression else "none"


def _built_in(name):
    """Give each required parameter the first of its ``Field(examples=…)``, or else 1."""
    required = (item for item in STRATEGIES[name].model_fields.values() if item.is_required())
    return Subject(name, TRAITS[name], {item.alias: (item.examples or [1])[0] for item in required})


def _study(formula, *columns, cohort="logistic", **parameters):
    return Subject("Study", TRAITS["Study"], {"formula": formula, **parameters}, cohort=cohort, columns=columns)


_CAUSES = {"formula": "Surv(days, state) ~ smoker + age", "positive": ["relapse"], "competing": ["death"]}
_PUBLISHED = {"coefficients": {"age": 0.05}, "survival": [0.98]}
_PLAN = {
    "formula": "Surv(days, died) ~ smoker + weight",
    "by": "smoker",
    "derived": [
        {"name": "older", "expression": "age >= 60"},
        {"name": "state", "expression": 'ifelse(died == 0, "alive", ifelse(year > 2020, "relapse", "death"))'},
    ],
    "labels": {"smoker": "Smoking"},
    "models": [
        {"name": "standardised", "formula": "died ~ smoker * older", "effect": "smoker"},
        {"name": "adjusted curves", "effect": "smoker", "times": [2]},
        {"name": "periods", "periods": [2]},
        {"name": "weighted", "formula": "died ~ smoker", "propensity": "smoker ~ age + ward", "estimand": "ATO"},
        {"name": "weighted curves", "propensity": "smoker ~ age", "times": [2]},
        {"name": "within sites", "formula": "died ~ smoker + age + strata(.site)", "effect": "smoker", "robust": True},
        {"name": "cause-specific", **_CAUSES},
        {"name": "competing", **_CAUSES, "model": "finegray", "times": [2]},
        {"name": "validated", "formula": "died ~ smoker + age", "validation": {"method": "Apparent"}},
        {"name": "published", "formula": "Surv(days, died) ~ age", "times": [2], "validation": _PUBLISHED},
        {"name": "left out", "formula": "died ~ age", "validation": {"method": "LeaveSiteOut"}},
        {"name": "counts", "formula": "days ~ smoker + age", "model": "negbin"},
        {"name": "subgroup", "subset": "older"},
    ],
}

SUBJECTS = {name: _built_in(name) for name in STRATEGIES} | {
    "Newton": Subject("Newton", TRAITS["Newton"], warnings={"SiteConfounds"}),  # one site has its weights in grams
    "Study": _study("ill ~ smoker + ward + weight + .site", {"name": "ill"}, _SMOKER, by="smoker", subset="age > 50"),
    "Study of survival": _study(
        "Surv(days, died) ~ smoker + weight + cluster(age)",
        _SMOKER,
        {"name": "days"},
        {"name": "died"},
        cohort="cox",
        by="smoker",
    ),
    "Study with random intercepts": _study("ill ~ smoker + weight + (1 | .site)", {"name": "ill"}),
    "Study of an order": _study("ordered(ward, levels = c('main', 'east', 'west')) ~ smoker + weight", model="ordinal"),
    "Study with a plan": Subject(
        "Study",
        TRAITS["Study"],
        _PLAN,
        cohort="cox",
        columns=(_SMOKER, {"name": "days"}, {"name": "died"}),
        families=("logistic", "finegray", "negbin"),
        # Without the first, members would join small groups of predicted risks.
        statistics={"allowSmallGroups": True, "allowSiteEstimates": True},
    ),
    "trees of several classes": Subject(
        "Boosting",
        TRAITS["Boosting"],
        outcome={"label": "year", "classes": [2019, 2020, 2021, 2022], "ignore": ["ill"]},
    ),
    "trees of a number": Subject(
        "Boosting", TRAITS["Boosting"], cohort="linear", outcome={"label": "cost", "numeric": ["cost"]}
    ),
    "trainer with state": Subject("FedProx", TRAITS["FedProx"], {"mu": 0.1}, "own_code:Momentum"),
    "8 bits": Subject("FedAvg", TRAITS["FedAvg"], {"clipNorm": 1}, "own_code:Wide", training={"updateType": "Int8"}),
    "2 bits": Subject(
        "FedAvgM", TRAITS["FedAvgM"], {}, "own_code:Wide", training={"updateType": "Int2"}, has_shared_grids=True
    ),
    "16 bits": Subject("Median", TRAITS["Median"], {}, "own_code:Wide", training={"updateType": "Float16"}),
    "state, and alone": Subject("FedAvg", TRAITS["FedAvg"], {}, "own_code:Momentum", training=_ALONE),
    "Scaffold, and alone": Subject("Scaffold", TRAITS["Scaffold"], training=_ALONE),
    "Newton, and alone": Subject("Newton", TRAITS["Newton"], warnings={"SiteConfounds"}, training=_ALONE),
    "together": Subject("FedProx", TRAITS["FedProx"], {"mu": 0.1, "clipNorm": 1}, training=_TOGETHER),
    "Median, together": Subject("Median", TRAITS["Median"], training=_TOGETHER),
    "Scaffold, together and alone": Subject("Scaffold", TRAITS["Scaffold"], training=_TOGETHER | _ALONE),
    "unequal groups": Subject("FedNova", TRAITS["FedNova"], group_training=_UNEQUAL),
    "unequal groups, together and alone": Subject(
        "Scaffold", TRAITS["Scaffold"], training=_TOGETHER | _ALONE, group_training=_UNEQUAL
    ),
    "unequal groups with queries": Subject("own_code:Asking", Traits(has_queries=True), group_training=_UNEQUAL),
    "own algorithm": Subject("own_code:Cooling", Traits()),
    "own queries": Subject("own_code:Asking", Traits(has_queries=True), trainer="own_code:Momentum"),
    "own analysis": Subject(
        "own_analysis:Quantiles",
        Analysis.traits,
        {"column": "age", "low": 44, "high": 76, "step": 8, "probabilities": [0.5]},
    ),
}
