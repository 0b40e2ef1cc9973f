"""Rules between fields that no type can express, features that are not supported, and changes that are not allowed.

The CRD states those of `spec_problems` and `immutable_changes` in CEL; the tests compare both on the same manifests.
The exception is the parameters of strategies outside `IN_SCHEMA`, which the operator checks before it creates a pod.
"""

import json
import re
from collections import Counter
from collections.abc import Collection, Iterator, Mapping, Sequence
from typing import Any, Final, TypeAlias

from pydantic import BaseModel, ValidationError

from fedjob_operator._api.accepted_spec import ALWAYS, WHILE_SUSPENDED
from fedjob_operator._api.problems import UNKNOWN, Problem, field_names, not_built_in, path_of, problems_of, show
from fedjob_operator._api.resolve import (
    SCHEDULES,
    CosineSchedule,
    clients_per_round,
    evaluation_modes,
    group_capacity,
    has_on_demand_pods,
    lacks_sites,
    min_reports,
    num_clients,
    over_select,
    schedule_of,
)
from fedjob_operator._api.spec import ClientGroup, FederatedJobSpec
from fedjob_operator._api.status import LayoutEntry
from fedjob_operator._api.types import MAX_CLIENTS, Checkpoint, EvaluationMode, LateJoiners, as_object, dump, entries
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_operator._api.workload import rules_of
from fedjob_operator._validation.federation import federation_contradictions, unapprovable
from fedjob_operator._validation.local_baseline import baseline_problems
from fedjob_operator._validation.local_steps import local_steps_problems
from fedjob_operator._validation.privacy import privacy_contradictions, privacy_problems
from fedjob_operator._validation.tables import table_problems
from fedjob_operator._validation.torch import torch_problems
from fedjob_operator._validation.vectorize import vectorize_problems
from fedjob_protocol._messages.registration import MAX_REQUEST_CHARACTERS
from fedjob_protocol._registry.algorithm_traits import IN_SCHEMA
from fedjob_protocol._registry.builtin import DATA_SETS, MODELS, STRATEGIES
from fedjob_protocol._registry.references import module_of
from fedjob_protocol._storage.object_urls import is_object_url, url_parts, url_problem
from fedjob_protocol._tables.summary import IMAGES, TEXTS
from fedjob_protocol.config import DataOverride, Device, Partition, PartitionScheme
from fedjob_protocol.declaration import MAX_COMPARED, ComparingParameters

# Built-in names and their parameters

Known: TypeAlias = Mapping[str, type[BaseModel]]
"""Parameters of built-in models, data sets or the like, by name."""


def parameter_problems(path: str, given: Mapping[str, object], kind: type[BaseModel]) -> Iterator[Problem]:
    """Yield the problems of parameters that should match a model."""
    try:
        kind.model_validate(dict(given))
    except ValidationError as error:
        for problem in problems_of(error, kind):
            known = f"; known are {', '.join(field_names(kind)) or 'none'}" if problem.message == UNKNOWN else ""
            yield Problem(f"{path}.{problem.path}" if problem.path else path, problem.message + known)


def _named(path: str, name: str, parameters: Mapping[str, object], known: Known) -> Iterator[Problem]:
    if name in known:
        yield from parameter_problems(f"{path}.parameters", parameters, known[name])
    else:
        yield not_built_in(f"{path}.name", name, known)


def training_problems(spec: FederatedJobSpec) -> Iterator[Problem]:
    """Yield the problems of optimizer and schedule. With a custom trainer in all groups, any optimizer is valid."""
    path, optimizer = "spec.training.optimizer", spec.training.optimizer
    if any(group.trainer is None for group in spec.client_groups):
        yield from _named(path, optimizer.name, optimizer.parameters, rules_of(spec).optimizers)
    path, schedule = "spec.training.learningRateSchedule", spec.training.learning_rate_schedule
    if schedule is None:
        return
    problems = list(_named(path, schedule.name, schedule.parameters, SCHEDULES))
    yield from problems
    if not problems and isinstance(cosine := schedule_of(schedule), CosineSchedule):
        least, rate = cosine.min_learning_rate, spec.training.learning_rate
        if least > rate:
            yield Problem(f"{path}.parameters.minLearningRate", f"{least:g} is more than learningRate ({rate:g})")


def builtin_problems(spec: FederatedJobSpec) -> Iterator[Problem]:
    """Yield unknown names and wrong parameters of models and data sets, in the order of a manifest.

    Groups with a custom trainer may use any names. External groups may use any data sets, since each of their clients
    is started with its own. The spec has no `spec_problems`.
    """
    built_in = [(index, group) for index, group in enumerate(spec.client_groups) if group.trainer is None]
    if built_in:
        yield from list(rules_of(spec).model_parameter_problems(spec)) or _named(
            "spec.model", spec.model.name, spec.model.parameters, MODELS
        )
    overrides = {f"spec.clientGroups[{index}].data": group.data for index, group in built_in if group.external is None}
    readers = list(overrides.values())
    if spec.client_groups[0].trainer is None:  # the evaluator uses the trainer of the first group
        overrides["spec.evaluation.data"] = spec.evaluation.data
        readers += [spec.evaluation.data] if EvaluationMode.EVALUATOR in evaluation_modes(spec) else []
    if spec.data is not None and any(own is None or own.name is None for own in readers):
        is_read = any(own is None or (own.name is None and own.parameters is None) for own in readers)
        is_theirs = spec.data.name not in DATA_SETS or (spec.data.name in (IMAGES, TEXTS) and not spec.data.path)
        if is_theirs and all(group.external is not None for group in spec.client_groups):
            message = f'the evaluator has no data "{spec.data.name}", only the clients have; set spec.evaluation.modes'
            yield Problem("spec.data.name", f"{message} to [Clients], or spec.evaluation.data; [] turns evaluation off")
        else:
            yield from _named("spec.data", spec.data.name, spec.data.parameters if is_read else {}, DATA_SETS)
    for path, own in overrides.items():
        if own is not None and own.name is not None:
            yield from _named(path, own.name, own.parameters or {}, DATA_SETS)
        elif own is not None and own.parameters is not None and spec.data is not None and spec.data.name in DATA_SETS:
            yield from parameter_problems(f"{path}.parameters", own.parameters, DATA_SETS[spec.data.name])
    yield from rules_of(spec).data_set_problems(spec)
    yield from torch_problems(spec)


# Contradictions in a spec

_POLICY: Final = "spec.roundPolicy"


def spec_problems(spec: FederatedJobSpec) -> list[Problem]:
    """Return the contradictions in a spec, in the order of a manifest."""
    return [
        *_model(spec),
        *_data(spec),
        *_strategy(spec),
        *_clients(spec),
        *_groups(spec),
        *_too_large_for_members(spec),
        *federation_contradictions(spec),
        *privacy_contradictions(spec),
        *_storage(spec),
        *_evaluation(spec),
    ]


def _model(spec: FederatedJobSpec) -> Iterator[Problem]:
    origin, path = spec.model.init_from, "spec.model.initFrom"
    if origin is None:
        return
    origins = {"federatedJob": origin.federated_job, "claim": origin.claim, "file": origin.file}
    given = [name for name, value in origins.items() if value is not None]
    if len(given) != 1:
        yield Problem(path, f"needs exactly one of federatedJob, claim and file; has {' and '.join(given) or 'none'}")
    job = origin.federated_job
    if job is not None and job.checkpoint is Checkpoint.ROUND and job.round is None:
        yield Problem(f"{path}.federatedJob.round", "missing; required for checkpoint Round")
    if job is not None and job.checkpoint is not Checkpoint.ROUND and job.round is not None:
        yield Problem(f"{path}.federatedJob.round", f"is only for checkpoint Round, not {job.checkpoint}")


def _data(spec: FederatedJobSpec) -> Iterator[Problem]:
    if spec.data is not None:
        yield from _partition("spec.data.partition", spec.data.partition)
    for index, group in enumerate(spec.client_groups):
        path, data = f"spec.clientGroups[{index}].data", group.data or DataOverride()
        yield from _partition(f"{path}.partition", data.partition)
        if spec.data is None and group.trainer is None and data.name is None:
            yield Problem(f"{path}.name", "missing; without spec.data, a group needs its own data or trainer")
    if spec.evaluation.data is not None and spec.evaluation.data.partition is not None:
        yield Problem("spec.evaluation.data.partition", "the evaluator's data cannot be partitioned")


def _partition(path: str, partition: Partition | None) -> Iterator[Problem]:
    if partition is None:
        return
    skewed = partition.scheme in {PartitionScheme.DIRICHLET, PartitionScheme.QUANTITY_SKEW}
    if skewed and partition.alpha is None:
        yield Problem(f"{path}.alpha", f"missing; required for scheme {partition.scheme}")
    if not skewed and partition.alpha is not None:
        yield Problem(f"{path}.alpha", f"is only for Dirichlet and QuantitySkew, not {partition.scheme}")
    if partition.scheme is not PartitionScheme.SHARDS and partition.shards_per_client is not None:
        yield Problem(f"{path}.shardsPerClient", f"is only for Shards, not {partition.scheme}")


def _is_counted(spec: FederatedJobSpec) -> bool:
    """Return whether the number of clients is known; otherwise all rules on it would only repeat that problem."""
    return not lacks_sites(spec) and all(group.replicas is not None or group.external for group in spec.client_groups)


def _strategy(spec: FederatedJobSpec) -> Iterator[Problem]:
    name, given, path = spec.strategy.name, spec.strategy.parameters, "spec.strategy.parameters"
    kind = STRATEGIES.get(name)
    problems = list(parameter_problems(path, given, kind) if kind is not None else _of_custom_strategy(path, given))
    yield from problems
    if kind is None or not issubclass(kind, ComparingParameters) or not _is_counted(spec):
        return
    wanted, reports = clients_per_round(spec), min_reports(spec)
    if wanted > MAX_COMPARED:
        yield Problem(f"{_POLICY}.clientsPerRound", f"{wanted} is more than the limit of {name} ({MAX_COMPARED})")
    if any(problem.path == f"{path}.byzantine" for problem in problems):
        return
    least = kind.model_validate({"byzantine": given["byzantine"]}).least_updates
    if min(wanted, reports) < least:
        where, count = ("clientsPerRound", wanted) if wanted < least else ("minReports", reports)
        yield Problem(
            f"{path}.byzantine",
            f"{given['byzantine']} needs {least} updates per round (2 * byzantine + 3), but {where} is {count}",
        )


def _of_custom_strategy(path: str, given: Mapping[str, object]) -> Iterator[Problem]:
    """Yield parameters that a built-in strategy has, too, and that are out of its range: the CRD has one for all."""
    for name, value in given.items():
        kind = next((kind for kind in IN_SCHEMA.values() if name in field_names(kind)), None)
        problems = parameter_problems(path, {name: value}, kind) if kind is not None else ()
        yield from (problem for problem in problems if problem.path == f"{path}.{name}")


def _clients(spec: FederatedJobSpec) -> Iterator[Problem]:
    if not _is_counted(spec):
        return
    clients, wanted, extra = num_clients(spec), clients_per_round(spec), over_select(spec)
    if wanted > clients:
        yield Problem(f"{_POLICY}.clientsPerRound", f"{wanted} is more than the number of clients ({clients})")
    elif wanted + extra > clients:
        message = f"clientsPerRound ({wanted}) + {extra} is more than the number of clients ({clients})"
        yield Problem(f"{_POLICY}.overSelect", message)
    reports = spec.round_policy.min_reports
    if reports is not None and reports > wanted:
        yield Problem(f"{_POLICY}.minReports", f"{reports} is more than clientsPerRound ({wanted})")
    if spec.min_clients is not None and spec.min_clients > clients:
        yield Problem("spec.minClients", f"{spec.min_clients} is more than the number of clients ({clients})")
    if clients == 0:
        yield Problem("spec.clientGroups", "have no clients: all groups have 0 replicas")
    capacity = sum(group_capacity(group) for group in spec.client_groups)
    if capacity > MAX_CLIENTS:
        yield Problem("spec.clientGroups", f"have {capacity} clients in total; the limit is {MAX_CLIENTS}")


def _groups(spec: FederatedJobSpec) -> Iterator[Problem]:
    names = [group.name for group in spec.client_groups]
    for index, group in enumerate(spec.client_groups):
        path = f"spec.clientGroups[{index}]"
        first = names.index(group.name)
        if first != index:
            yield Problem(f"{path}.name", f'"{group.name}" is also the name of clientGroups[{first}]')
        if group.external is not None:
            yield from _external(path, group)
        elif group.replicas is None:
            yield Problem(f"{path}.replicas", "missing; a group needs replicas, unless it is external")
        elif group.max_replicas is not None and group.replicas > group.max_replicas:
            yield Problem(f"{path}.maxReplicas", f"{group.max_replicas} is less than replicas ({group.replicas})")
        if group.device is Device.CPU and group.gpus:
            yield Problem(f"{path}.gpus", f"{group.gpus}, but device is CPU")


def _external(path: str, group: ClientGroup) -> Iterator[Problem]:
    given = {
        "replicas": group.replicas is not None,
        "maxReplicas": group.max_replicas is not None,
        "clientsPerPod": group.clients_per_pod is not None,
        "image": group.image is not None,
        "gpus": group.gpus > 0,
        "volumeClaimTemplates": bool(group.volume_claim_templates),
        "template": group.template is not None,
    }
    for name, is_given in given.items():
        if is_given:
            yield Problem(f"{path}.{name}", "is not allowed for external groups")
    members = group.external.members if group.external else ()
    if len(set(members)) < len(members):
        yield Problem(f"{path}.external.members", "a name is listed twice")


def _too_large_for_members(spec: FederatedJobSpec) -> Iterator[Problem]:
    """Yield a problem if the request that brings a member its job cannot have the model's parameters."""
    if any(group.external for group in spec.client_groups):
        size = len(json.dumps(dict(spec.model.parameters), separators=(",", ":"), ensure_ascii=False).encode())
        if size > MAX_REQUEST_CHARACTERS:
            found = f"has {size} bytes, but a member of an external group accepts {MAX_REQUEST_CHARACTERS}"
            yield Problem("spec.model.parameters", f"{found}; move large values into the trainer's files")


def _storage(spec: FederatedJobSpec) -> Iterator[Problem]:
    storage, path = spec.aggregator.storage, "spec.aggregator.storage"
    if re.match("[0-9.]*[1-9]", storage.size) is None:
        yield Problem(f"{path}.size", f'"{storage.size}" is not a valid size')
    if storage.read_only and storage.continue_from is None:
        yield Problem(f"{path}.readOnly", "needs continueFrom")
    if storage.continue_from is not None and storage.claim_name is not None:
        yield Problem(f"{path}.continueFrom", "cannot be combined with claimName; remove that")
    if storage.claim_name is not None and storage.storage_class_name is not None:
        yield Problem(f"{path}.storageClassName", "is only for new volumes, but claimName selects an existing one")
    if storage.claim_name is not None and spec.aggregator.replicas > 1:
        message = f"is one volume, but each of the {spec.aggregator.replicas} aggregators needs its own; remove it"
        yield Problem(f"{path}.claimName", message)


def _evaluation(spec: FederatedJobSpec) -> Iterator[Problem]:
    for mode, times in Counter(spec.evaluation.modes).items():
        if times > 1:
            yield Problem("spec.evaluation.modes", f"{mode} is listed {times} times")
    if spec.objective is not None and not spec.evaluation.modes:
        yield Problem("spec.objective", "needs evaluation, but spec.evaluation.modes is empty")
    if spec.stop is not None and spec.objective is None:
        if spec.stop.target is not None:
            yield Problem("spec.stop.target", "needs spec.objective, which selects the metric")
        if spec.stop.patience_rounds is not None:
            yield Problem("spec.stop.patienceRounds", "needs spec.objective, which selects the metric")


# Features that this version, or `fedjob run`, does not support


def unsupported_on_cluster(spec: FederatedJobSpec) -> list[Problem]:
    """Return the features of a spec without `spec_problems` that the operator does not support.

    Names of models and data sets are not checked if a group has its own image, nor names of strategies if the
    aggregator has: the images may know others.
    """
    problems, file = [], spec.model.init_from.file if spec.model.init_from else None
    if file is not None and url_parts(file) is None:
        message = "is only for `fedjob run`; on a cluster use claim or federatedJob, or the URL of an object"
        problems.append(Problem("spec.model.initFrom.file", message))
    if file is not None and is_object_url(file) and all(group.external for group in spec.client_groups):
        message = "is read by a client's pod, but all groups are external; use claim or federatedJob"
        problems.append(Problem("spec.model.initFrom.file", message))
    # Undeclared traits are left to the aggregator, which knows the right ones.
    with_code = {group.name for group in spec.client_groups if group.trainer or module_of(spec.strategy.name)}
    unknown = [name for name in spec.code.groups if name not in with_code] if spec.code else []
    problems += [Problem("spec.code.groups", f'there is no group "{name}" with a trainer') for name in unknown]
    for index, group in enumerate(spec.client_groups):
        if (external := group.external) and external.members and not (external.token_secret_ref or external.federation):
            message = "missing; name a Secret with one key for each member"
            problems.append(Problem(f"spec.clientGroups[{index}].external.tokenSecretRef", message))
    problems += _host_problems(spec)
    problems += unapprovable(spec, on_cluster=True)
    if not any(group.image for group in spec.client_groups):
        problems += builtin_problems(spec)
    strategies = None if _has_image(spec.aggregator.template, "aggregator") else STRATEGIES.keys()
    return [*problems, *_unsupported(spec, strategies), *privacy_problems(spec)]


_CLIENT_REFERENCE: Final = re.compile(r"(?<!\$)(?:\$\$)*(\$\(FEDJOB_CLIENT_(?:INDEX|NAME)\))")
"""A template's reference to the one client of a pod; ``$$`` is a plain ``$``."""


def _host_problems(spec: FederatedJobSpec) -> Iterator[Problem]:
    """Yield the hosts whose template is written for one client. CEL cannot look into templates."""
    for index, group in enumerate(spec.client_groups):
        if (group.clients_per_pod or 1) > 1 and (found := _CLIENT_REFERENCE.search(json.dumps(group.template))):
            yield Problem(
                f"spec.clientGroups[{index}].clientsPerPod",
                f"{group.clients_per_pod}, but the template refers to {found[1]}, so all clients of a pod would get "
                "the data of its first one; mount the data of all clients and let your trainer choose by "
                "context.index, or remove clientsPerPod",
            )


def _has_image(template: Mapping[str, Any] | None, container: str) -> bool:
    """Return whether a template sets the image of a container."""
    containers = entries(as_object(as_object(template).get("spec")).get("containers"))
    return any(item.get("name") == container and isinstance(item.get("image"), str) for item in containers)


def local_problems(job: FederatedJob, strategies: Collection[str] = STRATEGIES.keys()) -> list[Problem]:
    """Return the features of a spec without `spec_problems` that `fedjob run` does not support.

    Args:
        job: The job.
        strategies: Names of the strategies that are built in or installed.
    """
    spec, origin = job.spec, job.spec.model.init_from
    problems = [*builtin_problems(spec), *_unsupported(spec, strategies), *privacy_problems(spec, is_packed_later=True)]
    problems += unapprovable(spec, on_cluster=False)
    if origin is not None and origin.claim is not None:
        problems.append(Problem("spec.model.initFrom.claim", "is only for clusters; use file or federatedJob"))
    if spec.aggregator.storage.continue_from:
        problems.append(Problem("spec.aggregator.storage.continueFrom", "is only for clusters; use --resume"))
    if spec.suspend:
        problems.append(Problem("spec.suspend", "is only for clusters; interrupt the run, and continue with --resume"))
    return problems


def local_notes(job: FederatedJob) -> list[Problem]:
    """Return the fields that `fedjob run` ignores because they are about pods and volumes."""
    spec = job.spec
    ignored: dict[str, object] = {
        f"spec.clientGroups[{index}].{name}": given
        for index, group in enumerate(spec.client_groups)
        for name, given in (
            ("image", group.image),
            ("volumeClaimTemplates", group.volume_claim_templates),
            ("template", group.template),
            ("external.tokenSecretRef", group.external is not None and group.external.token_secret_ref),
        )
    }
    ignored |= {
        "spec.clientState": spec.client_state,
        "spec.code": spec.code,
        "spec.objectStore": spec.object_store,
        "spec.aggregator.storage": "storage" in spec.aggregator.model_fields_set,
        "spec.aggregator.template": spec.aggregator.template,
        "spec.evaluation.gpus": spec.evaluation.gpus,
        "spec.evaluation.template": spec.evaluation.template,
        "spec.managedBy": spec.managed_by,
        "spec.serve": spec.serve.replicas,
        "spec.ttlSecondsAfterFinished": spec.ttl_seconds_after_finished is not None,
    }
    return [Problem(path, "is ignored by `fedjob run`") for path, given in ignored.items() if given]


def _urls(spec: FederatedJobSpec) -> Iterator[Problem]:
    groups = {f"clientGroups[{index}].data": group.data for index, group in enumerate(spec.client_groups)}
    sources = {"data": spec.data, **groups, "evaluation.data": spec.evaluation.data}
    paths = {"model.initFrom.file": spec.model.init_from.file if spec.model.init_from else None}
    paths |= {f"{field}.path": source.path for field, source in sources.items() if source}
    if all(group.trainer for group in spec.client_groups):  # they read other data sets themselves, from any URL
        for field, source in sources.items():
            name = source and (source.name or (spec.data and spec.data.name))
            if source and (name not in DATA_SETS or name in (IMAGES, TEXTS)):
                del paths[f"{field}.path"]
    for field, path in paths.items():
        if path and (problem := url_problem(path)):
            yield Problem(f"spec.{field}", problem)


def _unsupported(spec: FederatedJobSpec, strategies: Collection[str] | None) -> Iterator[Problem]:
    """Yield the features that neither the operator nor `fedjob run` supports; ``None`` allows all strategies."""
    yield from _urls(spec)
    yield from training_problems(spec)
    if strategies is not None and spec.strategy.name not in strategies and not module_of(spec.strategy.name):
        yield not_built_in("spec.strategy.name", spec.strategy.name, strategies)
        if "." in spec.strategy.name:
            yield Problem("spec.strategy.name", "has a dot; name a class of your own as module:Class")
    else:  # they follow from its traits
        yield from table_problems(spec)
        yield from baseline_problems(spec)
        yield from local_steps_problems(spec)
        yield from vectorize_problems(spec)
    external = [index for index, group in enumerate(spec.client_groups) if group.external is not None]
    if not has_on_demand_pods(spec):
        return
    if spec.late_joiners is LateJoiners.REFUSE:
        yield Problem("spec.lateJoiners", "Refuse, but with clientPods PerRound clients only start when selected")
    for index in external:
        yield Problem(f"spec.clientGroups[{index}].external", "is not possible with clientPods PerRound")


# Changes of a spec

_ABSENT: Final = object()


def immutable_changes(
    old: FederatedJobSpec,
    new: FederatedJobSpec,
    *,
    committed: int = -1,
    complete: bool = False,
    layout: Sequence[LayoutEntry] = (),
) -> list[Problem]:
    """Return the changes that are not allowed, in the order of a manifest.

    Args:
        old: The current spec.
        new: The edited spec.
        committed: Number of the last committed round; -1 if there is none.
        complete: Whether the job is complete.
        layout: The job's layout, which limits replicas without maxReplicas.
    """
    problems = list(_changes(["spec"], dump(old), dump(new), suspended=old.suspend))
    if new.rounds < committed:
        message = f"{new.rounds} is less than the number of committed rounds ({committed})"
        problems.append(Problem("spec.rounds", message))
    if complete and new.rounds > old.rounds:
        message = (
            f"cannot be raised to {new.rounds}: the job is complete; continue in a new one with spec.model.initFrom"
        )
        problems.append(Problem("spec.rounds", message))
    # The data are partitioned among the clients of the layout.
    limits = {group.name: group_capacity(group) for group in old.client_groups}
    limits |= {entry.group: entry.count for entry in layout}
    known = {group.name: dump(group.external)["members"] for group in old.client_groups if group.external}
    for index, group in enumerate(new.client_groups):
        members, before = dump(group.external)["members"] if group.external else [], known.get(group.name, [])
        if group.external and group.external.federation and members != before:
            message = "cannot be changed in a federation, whose sites approve the list; start a new job"
            problems.append(Problem(f"spec.clientGroups[{index}].external.members", message))
            continue
        if members[: len(before)] != before:
            message = "names can only be added at the end: the position is the client's index"
            problems.append(Problem(f"spec.clientGroups[{index}].external.members", message))
        if len(members) > limits.get(group.name, len(members)):
            message = f"{len(members)} names are more than the {limits[group.name]} slots that the job started with"
            problems.append(Problem(f"spec.clientGroups[{index}].external.members", message))
        limit, replicas = limits.get(group.name), group.replicas or 0
        if limit is not None and replicas > limit:
            message = f"{replicas} is more than maxReplicas ({limit})"
            problems.append(Problem(f"spec.clientGroups[{index}].replicas", message))
    return problems


def _changes(location: list[int | str], old: Any, new: Any, *, suspended: bool) -> Iterator[Problem]:
    path = path_of(location)
    if old == new or ALWAYS.fullmatch(path) or (suspended and WHILE_SUSPENDED.fullmatch(path)):
        return
    if isinstance(old, dict) and isinstance(new, dict):
        for name in dict.fromkeys([*old, *new]):
            yield from _changes([*location, name], old.get(name, _ABSENT), new.get(name, _ABSENT), suspended=suspended)
    elif isinstance(old, list) and isinstance(new, list) and len(old) == len(new):
        for index, (before, after) in enumerate(zip(old, new, strict=True)):
            yield from _changes([*location, index], before, after, suspended=suspended)
    else:
        hint = " unless the job is suspended" if WHILE_SUSPENDED.match(path) else ""
        yield Problem(path, f"cannot be changed{hint} ({_shown(old)} before, {_shown(new)} now)")


def _shown(value: object) -> str:
    if isinstance(value, list):
        return f"{len(value)} entries"
    return "not given" if value is _ABSENT else show(value)
