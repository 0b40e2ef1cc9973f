"""List the settings of a training for its report, by their names in the manifest.

A report is passed on, so it has no path of the data, and no value that looks like a password. If a job has external
clients, other organisations read it. It then has only those free texts that all of them have got with the job.
"""

import re
import shlex
from collections.abc import Iterator, Mapping, Sequence
from typing import Any, Final

from pydantic.alias_generators import to_camel

from fedjob_operator._api.group_training import training_of
from fedjob_operator._api.resolve import built_in_model, data_set_name, group_size, script_of
from fedjob_operator._api.spec import ClientGroup, FederatedJobSpec, Training
from fedjob_operator._api.types import dump
from fedjob_operator._core.state.clients import client_group, client_indices
from fedjob_operator._report.job_results import JobResults

WITHHELD: Final = "(withheld)"
_AMOUNTS: Final = ("localSteps", "epochs", "batchSize")
_SECRET_NAME: Final = re.compile(r"(token|secret|passw(or)?d|pwd|credentials?|key)$", re.IGNORECASE)
_SECRET_VALUE: Final = re.compile(r"://[^/]*@|://.*\?|(password|pwd|secret|token)\W?[=:]", re.IGNORECASE)
"""A URL with a login or a query, or a connection string."""


def training_settings(results: JobResults) -> dict[str, Any]:
    """Return the data set, the model, the local training, the strategy and the clients."""
    spec = results.job.spec
    groups = spec.client_groups
    fields = {
        "data": _data(spec),
        "model": _model(spec),
        **_by_group("trainer", groups, [group.trainer for group in groups]),
        **_by_group("args", groups, [shown_arguments(spec, group) for group in groups]),
        **_local_training(results),
        "strategy": dump(spec.strategy),
        "clients": len(client_indices(results.job.status.layout)) or sum(map(group_size, groups)),
        "clientsPerRound": spec.round_policy.clients_per_round,
        "seed": spec.seed,
    }
    return {name: _shown(name, value) for name, value in flattened(fields)}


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
    return {"name": spec.model.name, "parameters": None if is_pretrained else dict(spec.model.parameters)}


def _by_group(name: str, groups: Sequence[ClientGroup], values: Sequence[object]) -> dict[str, object]:
    if len(set(values)) == 1:
        return {name: values[0]}
    return {f"{name} of {group.name}": value for group, value in zip(groups, values, strict=True)}


def shown_arguments(spec: FederatedJobSpec, group: ClientGroup) -> str | None:
    """Return a script's arguments as a shell takes them. Those of one group may name files that others must not see."""
    if not group.args:
        return None
    groups = spec.client_groups
    if any(other.external and other.args != group.args for other in groups):
        return WITHHELD
    words = []
    for before, argument in zip(("", *group.args), group.args, strict=False):
        name, equals, value = argument.partition("=")
        if _SECRET_NAME.search(before) and before.startswith("-") and "=" not in before:
            words.append(WITHHELD)
        elif equals and "/" not in name and _shown(name, value) != value:
            words.append(f"{shlex.quote(name)}={WITHHELD}")
        else:
            words.append(WITHHELD if _SECRET_VALUE.search(argument) else shlex.quote(argument))
    return " ".join(words)


def _local_training(results: JobResults) -> dict[str, Any]:
    return with_group_amounts(results, _in_effect(results))


def with_group_amounts(results: JobResults, training: Mapping[str, Any]) -> dict[str, Any]:
    """Return the fields of ``spec.training``, with steps, epochs and batch size by group if groups have their own."""
    groups = results.job.spec.client_groups
    fields = dict(training)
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


def _shown(name: str, value: Any) -> Any:
    is_command = name == "args" or name.startswith("args of ")  # its words are checked one by one
    if is_command or not isinstance(value, str):
        return value
    return WITHHELD if _SECRET_NAME.search(name) or _SECRET_VALUE.search(value) else value
