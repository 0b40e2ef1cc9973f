"""Refuse ``training.vectorize`` where the manifest shows that it is not possible.

With this setting, a process that holds many clients trains several of them in one computation. The check runs before a
job is accepted. A custom trainer passes it, and trains with its ordinary loop.
"""

from collections.abc import Iterator
from typing import Final

from fedjob_operator._api.problems import Problem
from fedjob_operator._api.resolve import has_flower_app, scripts_of, traits
from fedjob_operator._api.spec import FederatedJobSpec
from fedjob_operator._api.workload import built_in_model_name, strategy_rules_of
from fedjob_protocol._privacy.settings import PrivacyUnit, differential
from fedjob_protocol._registry.builtin import MODEL_TRAITS, MODELS

DENSE_MODELS: Final = tuple(name for name, model in MODEL_TRAITS.items() if model.is_dense)


def vectorize_problems(spec: FederatedJobSpec) -> Iterator[Problem]:
    """Yield the first reason against the setting."""
    if spec.training.vectorize and (reason := obstacle(spec)):
        yield Problem("spec.training.vectorize", f"{reason}; remove it")


def obstacle(spec: FederatedJobSpec) -> str | None:
    """Return why a job cannot have the setting, if its manifest shows that."""
    if refusal := strategy_rules_of(spec).refused_settings.get("vectorize"):  # a workload's own reason
        return refusal
    name = built_in_model_name(spec)
    algorithm = traits(spec)
    if name in MODELS and name not in DENSE_MODELS:
        return f"works with the built-in models {', '.join(DENSE_MODELS)}, but not with {name}"
    if not algorithm.trains:
        return f"{spec.strategy.name} trains nothing at the sites"
    if algorithm.has_queries:
        return f"does not work with {spec.strategy.name}, which has queries within a round"
    if has_flower_app(spec):
        return "does not reach the training loop of a Flower app"
    if scripts_of(spec):
        return "does not reach the training loop of a script"
    if differential(spec.privacy, PrivacyUnit.RECORD):
        return "does not work with differential privacy for records, which has its own training loop"
    if spec.model.exclude:
        return "does not work with model.exclude, whose layers each client keeps for itself"
    return None
