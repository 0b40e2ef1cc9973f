"""Resolve the training of a group of clients, whose own ``training`` overrides parts of ``spec.training``.

All code that reads ``localSteps``, ``epochs`` or ``batchSize`` for a client gets them from `training_of`.
"""

from collections.abc import Sequence

from fedjob_operator._api.spec import ClientGroup, FederatedJobSpec, Training
from fedjob_operator._api.status_pods import LayoutEntry
from fedjob_protocol._privacy.group_training import GroupAmount, if_unequal


def training_of(spec: FederatedJobSpec, group: ClientGroup) -> Training:
    """Return the settings with which the clients of a group train."""
    if group.training is None:
        return spec.training
    return spec.training.model_copy(update=group.training.overrides())


def unequal_amounts(spec: FederatedJobSpec, layout: Sequence[LayoutEntry]) -> tuple[GroupAmount, ...] | None:
    """Return the amount of training of each group that has clients; ``None`` if all train alike."""
    if not any(group.training for group in spec.client_groups):
        return None
    trainings = {group.name: training_of(spec, group) for group in spec.client_groups}
    entries = (entry for entry in layout if entry.count)
    return if_unequal(tuple(GroupAmount.of(trainings[at.group], first=at.first, count=at.count) for at in entries))
