"""Find the fields of a spec that contradict each other, such as more reports in a round than there are clients.

`spec_problems` is the first check of a parsed manifest, in the operator and in the command line. All other checks
assume that it has found nothing.

The CRD states the same rules in CEL, so that ``kubectl apply`` refuses such a job at once. When you change one, change
``docs/generator/cel_rules.py`` too; the tests compare both on the same manifests. The CRD knows the parameters of only
the strategies in `IN_SCHEMA`, so this module alone checks those of the others.
"""

import json
import re
from collections import Counter
from collections.abc import Iterator, Mapping
from typing import Final

from fedjob_operator._api.kept_models import MAX_KEPT_MODELS
from fedjob_operator._api.objective import reversed_objective
from fedjob_operator._api.problems import Problem, field_names
from fedjob_operator._api.resolve import (
    algorithm_title,
    asks_for_evaluator,
    built_in_data,
    clients_per_round,
    data_name_path,
    federation_of,
    group_capacity,
    kept_rounds,
    lacks_sites,
    min_reports,
    num_clients,
    over_select,
    project_of,
    traits,
)
from fedjob_operator._api.spec import ClientGroup, FederatedJobSpec, built_in_model_name
from fedjob_operator._api.types import MAX_CLIENTS, Checkpoint, OnSilence, count_of
from fedjob_operator._validation.code import code_contradictions
from fedjob_operator._validation.federation import federation_contradictions, site_pod_contradictions
from fedjob_operator._validation.gpus import gpu_contradictions
from fedjob_operator._validation.initial_evaluation import initial_evaluation_contradictions
from fedjob_operator._validation.parameters import parameter_problems
from fedjob_operator._validation.privacy import privacy_contradictions
from fedjob_operator._validation.results import results_contradictions
from fedjob_operator._validation.scripts import script_contradictions
from fedjob_operator._validation.stateless import stateless_contradictions
from fedjob_operator._validation.training import group_training_contradictions
from fedjob_protocol._messages.registration import MAX_REQUEST_CHARACTERS
from fedjob_protocol._registry.algorithm_traits import IN_SCHEMA
from fedjob_protocol._registry.builtin import DATA_SETS, MODELS, STRATEGIES
from fedjob_protocol._registry.workloads import MissingWorkloadError, require_built_in
from fedjob_protocol.config import DataOverride, Partition, PartitionScheme
from fedjob_protocol.declaration import MAX_COMPARED, ComparingParameters

_ROUND_POLICY: Final = "spec.roundPolicy"
TOO_MANY_KEPT: Final = f"would keep more than {MAX_KEPT_MODELS:,} models of spec.rounds; raise it"
NO_PERSONAL_EVALUATOR: Final = "the evaluator lacks the personal layers of model.exclude; set it to [Clients]"
NO_PERSONAL_SERVERS: Final = (
    "must be 0, since servers lack the personal layers of model.exclude; use `fedjob model pull --client`"
)


def spec_problems(spec: FederatedJobSpec) -> list[Problem]:
    """Return the contradictions in a spec, in the order of a manifest."""
    if missing := list(_missing_workloads(spec)):  # the other rules would ask them
        return missing
    return [
        *_initial_model_problems(spec),
        *_data_problems(spec),
        *_strategy_problems(spec),
        *_client_count_problems(spec),
        *_silence_problems(spec),
        *_group_problems(spec),
        *gpu_contradictions(spec),
        *group_training_contradictions(spec),
        *script_contradictions(spec),
        *stateless_contradictions(spec),
        *code_contradictions(spec),
        *_too_large_for_members(spec),
        *federation_contradictions(spec),
        *results_contradictions(spec),
        *privacy_contradictions(spec),
        *_storage_problems(spec),
        *_evaluation_problems(spec),
        *initial_evaluation_contradictions(spec),
    ]


def _missing_workloads(spec: FederatedJobSpec) -> Iterator[Problem]:
    names = {
        "spec.model.name": (built_in_model_name(spec), MODELS),
        "spec.strategy.name": (spec.strategy.name, STRATEGIES),
    }
    for index, group in enumerate(spec.client_groups):
        names[f"{data_name_path(index, group)}.name"] = (built_in_data(spec, group), DATA_SETS)
    for path, (name, built_in) in names.items():
        try:
            if name is not None and name in built_in:
                require_built_in(name)
        except MissingWorkloadError as error:
            yield Problem(path, f"is {name}, but {error}")


def _initial_model_problems(spec: FederatedJobSpec) -> Iterator[Problem]:
    origin = spec.model.init_from
    path = "spec.model.initFrom"
    if origin is None:
        return
    origins = {"federatedJob": origin.federated_job, "claim": origin.claim, "file": origin.file}
    sources = [name for name, value in origins.items() if value is not None]
    if len(sources) != 1:
        yield Problem(path, f"needs exactly one of federatedJob, claim and file; has {' and '.join(sources) or 'none'}")
    job = origin.federated_job
    if job is None:
        return
    needs_round = job.checkpoint is Checkpoint.ROUND
    if needs_round and job.round is None:
        yield Problem(f"{path}.federatedJob.round", "missing; required for checkpoint Round")
    if not needs_round and job.round is not None:
        yield Problem(f"{path}.federatedJob.round", f"is only for checkpoint Round, not {job.checkpoint}")


def _data_problems(spec: FederatedJobSpec) -> Iterator[Problem]:
    if spec.data is not None:
        yield from _partition_problems("spec.data.partition", spec.data.partition)
    for index, group in enumerate(spec.client_groups):
        path = f"spec.clientGroups[{index}].data"
        data = group.data or DataOverride()
        yield from _partition_problems(f"{path}.partition", data.partition)
        if spec.data is None and group.trainer is None and data.name is None:
            yield Problem(f"{path}.name", "missing; without spec.data, a group needs its own data or trainer")
    if spec.evaluation.data is not None and spec.evaluation.data.partition is not None:
        yield Problem("spec.evaluation.data.partition", "the evaluator's data cannot be partitioned")


def _partition_problems(path: str, partition: Partition | None) -> Iterator[Problem]:
    if partition is None:
        return
    needs_alpha = partition.scheme in {PartitionScheme.DIRICHLET, PartitionScheme.QUANTITY_SKEW}
    if needs_alpha and partition.alpha is None:
        yield Problem(f"{path}.alpha", f"missing; required for scheme {partition.scheme}")
    if not needs_alpha and partition.alpha is not None:
        yield Problem(f"{path}.alpha", f"is only for Dirichlet and QuantitySkew, not {partition.scheme}")
    if partition.scheme is not PartitionScheme.SHARDS and partition.shards_per_client is not None:
        yield Problem(f"{path}.shardsPerClient", f"is only for Shards, not {partition.scheme}")


def _has_client_count(spec: FederatedJobSpec) -> bool:
    """Return whether the number of clients is known. Without it, the rules on that number are skipped."""
    if lacks_sites(spec):  # a federation has yet to list its sites
        return False
    return all(group.replicas is not None or group.external for group in spec.client_groups)


def _strategy_problems(spec: FederatedJobSpec) -> Iterator[Problem]:
    path = "spec.strategy.parameters"
    name = spec.strategy.name
    parameters = spec.strategy.parameters
    schema = STRATEGIES.get(name)
    if schema is None:
        yield from _custom_strategy_problems(path, parameters)
        return
    problems = list(parameter_problems(path, parameters, schema))
    yield from problems
    if not issubclass(schema, ComparingParameters) or not _has_client_count(spec):
        return

    # Strategies such as Krum compare all pairs of updates, and need enough honest ones.
    per_round = clients_per_round(spec)
    if per_round > MAX_COMPARED:
        yield Problem(
            f"{_ROUND_POLICY}.clientsPerRound", f"{per_round} is more than the limit of {name} ({MAX_COMPARED})"
        )
    if any(problem.path == f"{path}.byzantine" for problem in problems):
        return
    byzantine = parameters["byzantine"]  # the number of dishonest clients to withstand
    needed = schema.model_validate({"byzantine": byzantine}).least_updates
    requirement = f"{byzantine} needs {needed} updates per round (2 * byzantine + 3)"
    if per_round < needed:
        yield Problem(f"{path}.byzantine", f"{requirement}, but clientsPerRound is {per_round}")
    elif min_reports(spec) < needed:
        yield Problem(f"{path}.byzantine", f"{requirement}, but minReports is {min_reports(spec)}")


def _custom_strategy_problems(path: str, parameters: Mapping[str, object]) -> Iterator[Problem]:
    """Check the parameters of a user's strategy that have the name of a built-in strategy's parameter.

    The CRD has one schema for the parameters of all strategies, so a cluster applies the built-in's range to them.
    """
    for name, value in parameters.items():
        schemas = [schema for schema in IN_SCHEMA.values() if name in field_names(schema)]
        if not schemas:
            continue
        for problem in parameter_problems(path, {name: value}, schemas[0]):
            if problem.path == f"{path}.{name}":
                yield problem


def _client_count_problems(spec: FederatedJobSpec) -> Iterator[Problem]:
    if not _has_client_count(spec):
        return
    clients = num_clients(spec)
    wanted = clients_per_round(spec)
    extra = over_select(spec)
    if wanted > clients:
        yield Problem(f"{_ROUND_POLICY}.clientsPerRound", f"{wanted} is more than the number of clients ({clients})")
    elif wanted + extra > clients:
        message = f"clientsPerRound ({wanted}) + {extra} is more than the number of clients ({clients})"
        yield Problem(f"{_ROUND_POLICY}.overSelect", message)
    reports = spec.round_policy.min_reports
    if reports is not None and reports > wanted:
        yield Problem(f"{_ROUND_POLICY}.minReports", f"{reports} is more than clientsPerRound ({wanted})")
    if spec.min_clients is not None and spec.min_clients > clients:
        yield Problem("spec.minClients", f"{spec.min_clients} is more than the number of clients ({clients})")
    if clients == 0:
        yield Problem("spec.clientGroups", "have no clients: all groups have 0 replicas")
    capacity = sum(group_capacity(group) for group in spec.client_groups)
    if capacity > MAX_CLIENTS:
        yield Problem("spec.clientGroups", f"have {capacity} clients in total; the limit is {MAX_CLIENTS}")


def _silence_problems(spec: FederatedJobSpec) -> Iterator[Problem]:
    """Yield the reason why no silent client could be left out, even with all groups at ``maxReplicas``.

    Whether a whole worker can be is decided while the job runs, since ``fedjob run`` chooses workers for its machine.
    """
    policy = spec.round_policy
    if policy.on_silence is not OnSilence.LEAVE_OUT:
        return
    if project_of(spec):
        yield Problem(f"{_ROUND_POLICY}.onSilence", "is LeaveOut, but a project needs all its sites; remove it")
        return
    if not _has_client_count(spec):
        return
    clients = sum(map(group_capacity, spec.client_groups))
    per_round = count_of(policy.clients_per_round or clients, clients)
    # The sites of a federation approve minClients, so there its default counts too.
    default_clients = per_round if federation_of(spec) else 0
    needs = {
        "spec.roundPolicy.minReports": policy.min_reports or per_round,
        "spec.minClients": spec.min_clients or default_clients,
    }
    if too_high := [name for name, count in needs.items() if count >= clients]:
        cause = f"each round needs all {clients} clients"
        remedy = f"set {' and '.join(too_high)} to fewer, or remove it"
        if traits(spec).needs_all_sites:
            cause, remedy = f"{algorithm_title(spec)} needs all sites", "remove it"
        yield Problem(f"{_ROUND_POLICY}.onSilence", f"is LeaveOut, but {cause}; {remedy}")


def _group_problems(spec: FederatedJobSpec) -> Iterator[Problem]:
    names = [group.name for group in spec.client_groups]
    for index, group in enumerate(spec.client_groups):
        path = f"spec.clientGroups[{index}]"
        first = names.index(group.name)
        if first != index:
            yield Problem(f"{path}.name", f'"{group.name}" is also the name of clientGroups[{first}]')
        if group.external is not None:
            yield from _external_group_problems(path, group)
        elif group.replicas is None:
            yield Problem(f"{path}.replicas", "missing; a group needs replicas, unless it is external")
        elif group.max_replicas is not None and group.replicas > group.max_replicas:
            yield Problem(f"{path}.maxReplicas", f"{group.max_replicas} is less than replicas ({group.replicas})")


def _external_group_problems(path: str, group: ClientGroup) -> Iterator[Problem]:
    pod_settings = {
        "replicas": group.replicas,
        "maxReplicas": group.max_replicas,
        "clientsPerPod": group.clients_per_pod,
        "volumeClaimTemplates": group.volume_claim_templates or None,
        "template": group.template,
    }
    for name, value in pod_settings.items():
        if value is not None:
            yield Problem(f"{path}.{name}", "is not allowed for external groups")
    yield from site_pod_contradictions(path, group)
    members = group.external.members if group.external else ()
    if len(set(members)) < len(members):
        yield Problem(f"{path}.external.members", "a name is listed twice")


def _too_large_for_members(spec: FederatedJobSpec) -> Iterator[Problem]:
    """Yield a problem if the model's parameters do not fit into the request that sends an external client its job."""
    if any(group.external for group in spec.client_groups):
        size = len(json.dumps(dict(spec.model.parameters), separators=(",", ":"), ensure_ascii=False).encode())
        if size > MAX_REQUEST_CHARACTERS:
            cause = f"has {size} bytes, but a client of an external group accepts {MAX_REQUEST_CHARACTERS}"
            yield Problem("spec.model.parameters", f"{cause}; move large values into the trainer's files")


def _storage_problems(spec: FederatedJobSpec) -> Iterator[Problem]:
    storage = spec.aggregator.storage
    path = "spec.aggregator.storage"
    is_above_zero = re.match("[0-9.]*[1-9]", storage.size) is not None  # "0.5Gi" is, and "0.0Gi" is not
    if not is_above_zero:
        yield Problem(f"{path}.size", f'"{storage.size}" is not a valid size')
    if len(kept_rounds(spec)) > MAX_KEPT_MODELS:
        yield Problem(f"{path}.keepEveryRounds", TOO_MANY_KEPT)
    if storage.read_only and storage.continue_from is None:
        yield Problem(f"{path}.readOnly", "needs continueFrom")
    if storage.continue_from is not None and storage.claim_name is not None:
        yield Problem(f"{path}.continueFrom", "cannot be combined with claimName; remove that")
    if storage.claim_name is not None and storage.storage_class_name is not None:
        yield Problem(f"{path}.storageClassName", "is only for new volumes, but claimName selects an existing one")
    if storage.claim_name is not None and spec.aggregator.replicas > 1:
        message = f"is one volume, but each of the {spec.aggregator.replicas} aggregators needs its own; remove it"
        yield Problem(f"{path}.claimName", message)


def _evaluation_problems(spec: FederatedJobSpec) -> Iterator[Problem]:
    for mode, times in Counter(spec.evaluation.modes).items():
        if times > 1:
            yield Problem("spec.evaluation.modes", f"{mode} is listed {times} times")
    if spec.objective is not None and not spec.evaluation.modes:
        yield Problem("spec.objective", "needs evaluation, but spec.evaluation.modes is empty")
    if message := reversed_objective(spec):
        yield Problem("spec.objective.mode", message)
    if spec.model.exclude:
        if asks_for_evaluator(spec):
            yield Problem("spec.evaluation.modes", NO_PERSONAL_EVALUATOR)
        if spec.serve.replicas:
            yield Problem("spec.serve.replicas", NO_PERSONAL_SERVERS)
    if spec.stop is not None and spec.objective is None:
        if spec.stop.target is not None:
            yield Problem("spec.stop.target", "needs spec.objective, which selects the metric")
        if spec.stop.patience_rounds is not None:
            yield Problem("spec.stop.patienceRounds", "needs spec.objective, which selects the metric")
