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
    """Yield the first reason against the setting. A custom trainer passes; the job warns later if it ignores it."""
    if spec.training.local_steps is not None and (reason := _why_not_possible(spec)):
        yield Problem("spec.training.localSteps", reason)


def _why_not_possible(spec: FederatedJobSpec) -> str | None:
    if refusal := strategy_rules_of(spec).refused_settings.get("localSteps"):  # a workload's own reason
        return refusal
    if not traits(spec).trains:
        return f"{algorithm_title(spec)} has no optimizer at the sites; remove it"
    if has_flower_app(spec):
        return "does not reach the training loop of a Flower app; remove it"
    if differential(spec.privacy, PrivacyUnit.RECORD):
        return "does not work with differential privacy for records, which accounts for whole epochs; use epochs"
    if spec.training.epochs != 1:  # 1 is the default, which cannot be told from a 1 that the user has written
        return f"takes the place of epochs, which is {spec.training.epochs}; remove one of them"
    return None
