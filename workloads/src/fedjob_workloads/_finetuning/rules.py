"""The data and the optimizers that a pretrained model works with."""

from collections.abc import Iterator, Mapping

from fedjob_operator._api.problems import Problem
from fedjob_operator._api.resolve import built_in_data, built_in_model
from fedjob_operator._api.spec import FederatedJobSpec
from fedjob_protocol.training import OPTIMIZERS, AdamParameters
from fedjob_protocol.wire import Message


def pretrained_problems(spec: FederatedJobSpec) -> Iterator[Problem]:
    """Yield the data sets that the model cannot read. A member's policy says what its data are."""
    wanted = built_in_model(spec).data_set
    names = {
        f"spec.clientGroups[{index}]" if group.data and group.data.name else "spec": built_in_data(spec, group)
        for index, group in enumerate(spec.client_groups)
        if group.external is None and group.trainer is None
    }
    if spec.evaluation.data and spec.client_groups[0].trainer is None:
        names["spec.evaluation"] = spec.evaluation.data.name
    for path, name in names.items():
        if wanted and name not in (None, wanted):
            message = f"{spec.model.name} needs the data set {wanted}, not {name}; use that, or another model"
            yield Problem(f"{path}.data.name", message)


def built_in_optimizers(spec: FederatedJobSpec) -> Mapping[str, type[Message]]:
    """Return the parameters of each optimizer that the job's built-in model has."""
    return {**OPTIMIZERS, "AdamW": AdamParameters} if built_in_model(spec).data_set else OPTIMIZERS
