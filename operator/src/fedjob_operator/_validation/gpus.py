"""Refuse ``gpus`` for pods that would never use them. ``device: CPU`` declares that they are only to be held.

The CRD does not have these rules: they would keep a stored job from being suspended, which its correction needs.
"""

from collections.abc import Iterator

from fedjob_operator._api.problems import Problem
from fedjob_operator._api.resolve import reads_table, traits
from fedjob_operator._api.spec import ClientGroup, FederatedJobSpec
from fedjob_protocol._messages.group_data import effective_data
from fedjob_protocol._privacy.settings import PrivacyUnit, differential
from fedjob_protocol._registry.builtin import MODEL_TRAITS
from fedjob_protocol.config import Device


def gpu_contradictions(spec: FederatedJobSpec) -> Iterator[Problem]:
    """Yield the pods whose built-in model has no use for their GPUs. The groups of an analysis have another rule."""
    model = MODEL_TRAITS.get(spec.model.name)
    if model is None or model.data_set:  # the model is the user's own, or pretrained
        return
    for position, group in enumerate(spec.client_groups):
        if group.trainer or group.device is Device.CPU:
            continue
        if group.gpus and traits(spec).trains and (cause := _need_of_cpu(spec, group)):
            yield Problem(f"spec.clientGroups[{position}].gpus", f"{cause}; remove gpus")
        if position == 0 and spec.evaluation.gpus:
            yield Problem("spec.evaluation.gpus", "this model is always evaluated on the CPU; remove gpus")


def _need_of_cpu(spec: FederatedJobSpec, group: ClientGroup) -> str | None:
    if MODEL_TRAITS[spec.model.name].gpu_library is None:
        return "this model never trains on a GPU"
    if differential(spec.privacy, PrivacyUnit.RECORD):
        return "with differential privacy for records, this model trains on the CPU"
    if reads_table(spec, group) and effective_data(spec.data, group.data).parameters.get("classWeights"):
        return "with classWeights, this model trains on the CPU"
    return None
