"""Resolve the training of a group of clients, whose own ``training`` overrides parts of ``spec.training``.

All code that reads ``localSteps``, ``epochs`` or ``batchSize`` for a client gets them from `training_of`.
"""

from fedjob_operator._api.spec import ClientGroup, FederatedJobSpec, Training


def training_of(spec: FederatedJobSpec, group: ClientGroup) -> Training:
    """Return the settings with which the clients of a group train."""
    if group.training is None:
        return spec.training
    return spec.training.model_copy(update=group.training.overrides())
