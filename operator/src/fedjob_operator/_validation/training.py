"""Refuse the settings of ``training``, a job's or a group's, where they have no meaning, or would not be followed.

``localSteps`` is a fixed number of optimizer steps in a round, in place of whole epochs. Only the training loop of a
`TorchTrainer` follows ``mixedPrecision``, ``gradientAccumulation`` and ``maxGradNorm``. With ``vectorize``, a process
trains several of its clients in one computation.

A custom trainer passes these checks. It trains without ``vectorize``, and the job fails later if it ignores a value.
"""

from collections.abc import Iterator
from typing import Final

from fedjob_operator._api.problems import Problem
from fedjob_operator._api.resolve import algorithm_title, has_flower_app, scripts_of, traits
from fedjob_operator._api.spec import FederatedJobSpec, built_in_model_name
from fedjob_operator._api.types import dump
from fedjob_operator._api.workload import rules_of, strategy_rules_of
from fedjob_protocol._privacy.settings import PrivacyUnit, differential
from fedjob_protocol._registry.builtin import MODEL_TRAITS, MODELS

STEPS_OR_EPOCHS: Final = "takes the place of epochs; remove one of them"
DENSE_MODELS: Final = tuple(name for name, model in MODEL_TRAITS.items() if model.is_dense)
_LOOP_SETTINGS: Final = ("mixedPrecision", "gradientAccumulation", "maxGradNorm")


def local_steps_problems(spec: FederatedJobSpec) -> Iterator[Problem]:
    """Yield the first reason against ``localSteps``."""
    if spec.training.local_steps is None:
        return
    path = "spec.training.localSteps"
    if reason := why_no_training(spec) or why_no_steps(spec):
        yield Problem(path, reason)
    elif spec.training.epochs != 1:  # 1 is the default, which cannot be told from a 1 that the user has written
        yield Problem(path, f"takes the place of epochs, which is {spec.training.epochs}; remove one of them")


def group_training_contradictions(spec: FederatedJobSpec) -> Iterator[Problem]:
    """Yield the groups that have both steps and epochs. The CRD states this rule in CEL, too."""
    for position, group in enumerate(spec.client_groups):
        if group.training and group.training.local_steps and group.training.epochs:
            yield Problem(f"spec.clientGroups[{position}].training.localSteps", STEPS_OR_EPOCHS)


def group_training_problems(spec: FederatedJobSpec) -> Iterator[Problem]:
    """Yield the first reason against each group's values."""
    for position, group in enumerate(spec.client_groups):
        if group.training is None:
            continue
        path = f"spec.clientGroups[{position}].training"
        if reason := why_no_training(spec):
            yield Problem(path, reason)
        elif group.training.local_steps and (reason := why_no_steps(spec)):
            yield Problem(f"{path}.localSteps", reason)


def why_no_training(spec: FederatedJobSpec) -> str | None:
    """Return why a job's manifest cannot set the amount of its clients' training at all."""
    if refusal := strategy_rules_of(spec).refused_settings.get("localSteps"):  # a workload's own reason
        return refusal
    if not traits(spec).trains:
        return f"{algorithm_title(spec)} has no optimizer at the sites; remove it"
    if has_flower_app(spec):
        return "does not reach the training loop of a Flower app; remove it"
    return None


def why_no_steps(spec: FederatedJobSpec) -> str | None:
    """Return why a job that trains has to count in epochs."""
    if differential(spec.privacy, PrivacyUnit.RECORD):
        return "does not work with differential privacy for records, which accounts for whole epochs; use epochs"
    return None


def torch_problems(spec: FederatedJobSpec) -> Iterator[Problem]:
    """Yield a problem for each setting of a `TorchTrainer` that is set, but would have no effect."""
    if cause := _why_ignored(spec):
        yield from (Problem(path, f"{cause}; remove it") for path in loop_settings(spec))


def loop_settings(spec: FederatedJobSpec) -> list[str]:
    """Return the paths of the given settings that only the training loop of a `TorchTrainer` follows."""
    given = dump(spec.training)
    return [f"spec.training.{name}" for name in _LOOP_SETTINGS if name in given]


def _why_ignored(spec: FederatedJobSpec) -> str | None:
    has_built_in_trainer = built_in_model_name(spec) is not None
    if has_built_in_trainer and not rules_of(spec).uses_torch:
        return f"is for pretrained models and TorchTrainer, not for the model {spec.model.name}"
    if has_flower_app(spec):
        return "does not reach the training loop of a Flower app"
    if differential(spec.privacy, PrivacyUnit.RECORD):
        return "does not work with differential privacy for records, which has its own training loop"
    return None


def vectorize_problems(spec: FederatedJobSpec) -> Iterator[Problem]:
    """Yield the first reason against ``vectorize``."""
    if spec.training.vectorize and (reason := why_not_vectorized(spec)):
        yield Problem("spec.training.vectorize", f"{reason}; remove it")


def why_not_vectorized(spec: FederatedJobSpec) -> str | None:
    """Return why a job cannot have ``vectorize``, if its manifest shows that."""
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
