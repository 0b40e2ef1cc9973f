"""Jobs whose manifest shows that ``training.vectorize`` is not possible. Clients check their own trainers."""

from collections.abc import Iterator
from typing import Final

from fedjob_operator._api.problems import Problem
from fedjob_operator._api.resolve import has_formula, traits
from fedjob_operator._api.spec import FederatedJobSpec
from fedjob_protocol._privacy.settings import PrivacyUnit, differential
from fedjob_protocol._registry.builtin import MODELS
from fedjob_protocol._user_code.settings import FLOWER_PACKAGE

DENSE_MODELS: Final = ("linear", "logistic", "mlp", "poisson", "softmax")


def vectorize_problems(spec: FederatedJobSpec) -> Iterator[Problem]:
    """Yield the first reason against the setting."""
    if spec.training.vectorize and (reason := obstacle(spec)):
        yield Problem("spec.training.vectorize", f"{reason}; remove it")


def obstacle(spec: FederatedJobSpec) -> str | None:
    """Return why a job cannot have the setting, if its manifest shows that."""
    name, declared = spec.model.name, traits(spec)
    if has_formula(spec):
        return "a study with a formula trains nothing at the sites"
    is_built_in = name in MODELS and any(group.trainer is None for group in spec.client_groups)
    if is_built_in and name not in DENSE_MODELS:
        return f"works with the built-in models {', '.join(DENSE_MODELS)}, but not with {name}"
    if not declared.trains:
        return f"{spec.strategy.name} trains nothing at the sites"
    if declared.has_queries:
        return f"does not work with {spec.strategy.name}, which has queries within a round"
    if any((group.trainer or "").startswith(FLOWER_PACKAGE) for group in spec.client_groups):
        return "does not reach the training loop of a Flower app"
    if differential(spec.privacy, PrivacyUnit.RECORD):
        return "does not work with differential privacy for records, which has its own training loop"
    if spec.model.exclude:
        return "does not work with model.exclude, whose layers each client keeps for itself"
    return None
