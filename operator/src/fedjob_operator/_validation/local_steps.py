"""Refuse ``training.localSteps`` where it has no meaning, or would not be followed.

The setting makes each client take a fixed number of optimizer steps in a round, in place of whole epochs. The check
runs before a job is accepted.
"""

from collections.abc import Iterator

from fedjob_operator._api.problems import Problem
from fedjob_operator._api.resolve import algorithm_title, has_flower_app, traits
from fedjob_operator._api.spec import FederatedJobSpec
from fedjob_operator._api.workload import strategy_rules_of
from fedjob_protocol._privacy.settings import PrivacyUnit, differential


def local_steps_problems(spec: FederatedJobSpec) -> Iterator[Problem]:
    """Yield the first reason against the setting. A custom trainer passes; the job fails later if it ignores it."""
    if spec.training.local_steps is None:
        return
    path = "spec.training.localSteps"
    if reason := why_no_training(spec) or why_no_steps(spec):
        yield Problem(path, reason)
    elif spec.training.epochs != 1:  # 1 is the default, which cannot be told from a 1 that the user has written
        yield Problem(path, f"takes the place of epochs, which is {spec.training.epochs}; remove one of them")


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
