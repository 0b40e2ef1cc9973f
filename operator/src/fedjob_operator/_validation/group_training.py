"""Refuse a group's own ``training`` where it contradicts itself, has no meaning, or would not be followed.

The checks run before a job is accepted. A custom trainer passes; the job warns later if it ignores a value.
"""

from collections.abc import Iterator
from typing import Final

from fedjob_operator._api.problems import Problem
from fedjob_operator._api.spec import FederatedJobSpec
from fedjob_operator._validation.local_steps import why_no_steps, why_no_training

STEPS_OR_EPOCHS: Final = "takes the place of epochs; remove one of them"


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
