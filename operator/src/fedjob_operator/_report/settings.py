"""List the settings of a training for its report, by their names in the manifest.

A report is passed on, so it has no path of the data, and nothing that `redaction` withholds.
"""

from collections.abc import Iterator, Mapping, Sequence
from typing import Any, Final

from pydantic.alias_generators import to_camel

from fedjob_operator._api.resolve import built_in_model, data_set_name, group_size, script_of, training_of
from fedjob_operator._api.spec import ClientGroup, FederatedJobSpec, Training
from fedjob_operator._api.types import dump
from fedjob_operator._core.state.clients import client_group, client_indices
from fedjob_operator._report.job_results import JobResults
from fedjob_operator._report.redaction import shown, shown_arguments, shown_model, shown_strategy

_AMOUNTS: Final = ("localSteps", "epochs", "batchSize")


def training_settings(results: JobResults) -> dict[str, Any]:
    """Return the data set, the model, the local training, the strategy and the clients."""
    spec = results.job.spec
    groups = spec.client_groups
    fields = {
        "data": _data(spec),
        "model": _model(spec),
        **_by_group("trainer", groups, [group.trainer for group in groups]),
        **_by_group("args", groups, [shown_arguments(group) for group in groups]),
        **with_group_amounts(results, _in_effect(results)),
        "strategy": shown_strategy(spec),
        "clients": len(client_indices(results.job.status.layout)) or sum(map(group_size, groups)),
        "clientsPerRound": spec.round_policy.clients_per_round,
        "seed": spec.seed,
    }
    return dict(flattened(fields))


def flattened(fields: Mapping[str, Any], parents: tuple[str, ...] = ()) -> Iterator[tuple[str, Any]]:
    """Yield nested settings by dotted names, without the words "name" and "parameters".

    ``optimizer: {name: AdamW, parameters: {beta1: 0.9}}`` gives ``optimizer`` and ``optimizer.beta1``.
    """
    for name, value in fields.items():
        implied_name = "parameters" if isinstance(value, Mapping) else "name"
        is_implied = bool(parents) and name == implied_name
        path = parents if is_implied else (*parents, name)
        if isinstance(value, Mapping):
            yield from flattened(value, path)
        elif isinstance(value, list):
            yield ".".join(path), ", ".join(map(str, value))
        elif value is not None:
            yield ".".join(path), value


def _data(spec: FederatedJobSpec) -> dict[str, Any]:
    names = dict.fromkeys(data_set_name(spec, group.data) for group in spec.client_groups)
    data: dict[str, Any] = {"name": ", ".join(filter(None, names)) or None}
    if spec.data and all(group.data is None for group in spec.client_groups):
        data["partition"] = dump(spec.data.partition) if spec.data.partition else None
        data["maxTrainSamples"] = spec.data.max_train_samples
    return data


def _model(spec: FederatedJobSpec) -> dict[str, Any]:
    is_pretrained = bool(built_in_model(spec).data_set)  # its workload lists the parameters, without the base's path
    return {"name": spec.model.name, "parameters": None if is_pretrained else shown_model(spec)["parameters"]}


def _by_group(name: str, groups: Sequence[ClientGroup], values: Sequence[object]) -> dict[str, object]:
    if len(set(values)) == 1:
        return {name: values[0]}
    return {f"{name} of {group.name}": value for group, value in zip(groups, values, strict=True)}


def with_group_amounts(results: JobResults, training: Mapping[str, Any]) -> dict[str, Any]:
    """Return the fields of ``spec.training``, with steps, epochs and batch size by group if groups have their own."""
    groups = results.job.spec.client_groups
    fields = {name: shown(value) if name == "parameters" else value for name, value in training.items()}
    if any(group.training for group in groups):
        of_groups = [_in_effect(results, group) for group in groups]
        for name in _AMOUNTS:
            fields.pop(name, None)
            fields |= _by_group(name, groups, [each.get(name) for each in of_groups])
    return fields


def _in_effect(results: JobResults, group: ClientGroup | None = None) -> dict[str, Any]:
    """Return the job's or a group's ``training``, without the fields that had no effect."""
    job = results.job
    spec = job.spec
    training = training_of(spec, group) if group else spec.training
    fields = training.model_dump(mode="json", by_alias=True, exclude_none=True)
    if all(map(script_of, [group] if group else spec.client_groups)):  # a script has its own values for the defaults
        defaults = Training().model_dump(mode="json", by_alias=True)
        fields = {name: value for name, value in fields.items() if value != defaults.get(name)}
    updates = [update for record in results.records[1:2] for update in record.contributors if update.examples]
    if group:
        updates = [update for update in updates if client_group(job, update.client) is group]
    unread = set.intersection(*(set(update.unread or ()) for update in updates)) if updates else set()
    ignored = {to_camel(name) for name in unread}
    if training.local_steps:
        ignored.add("epochs")
    return {name: value for name, value in fields.items() if value and name not in ignored}
