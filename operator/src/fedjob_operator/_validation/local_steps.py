"""Jobs in which ``training.localSteps`` has no meaning, or would not be followed."""

from collections.abc import Iterator

from fedjob_operator._api.problems import Problem
from fedjob_operator._api.resolve import algorithm_title, has_formula, traits
from fedjob_operator._api.spec import FederatedJobSpec
from fedjob_protocol._privacy.settings import PrivacyUnit, differential
from fedjob_protocol._user_code.settings import FLOWER_PACKAGE


def local_steps_problems(spec: FederatedJobSpec) -> Iterator[Problem]:
    """Yield the first reason against the setting. If a user's trainer does not read it, the job warns."""
    if spec.training.local_steps is not None and (reason := _reason(spec)):
        yield Problem("spec.training.localSteps", reason)


def _reason(spec: FederatedJobSpec) -> str | None:
    if has_formula(spec):
        return "a study with a formula has no optimizer at the sites; remove it"
    if not traits(spec).trains:
        return f"{algorithm_title(spec)} has no optimizer at the sites; remove it"
    if any((group.trainer or "").startswith(FLOWER_PACKAGE) for group in spec.client_groups):
        return "does not reach the training loop of a Flower app; remove it"
    if differential(spec.privacy, PrivacyUnit.RECORD):
        return "does not work with differential privacy for records, which accounts for whole epochs; use epochs"
    if spec.training.epochs != 1:  # the API server fills in the default, so a written 1 looks like none
        return f"takes the place of epochs, which is {spec.training.epochs}; remove one of them"
    return None
