"""Refuse the settings that would defeat secure aggregation or differential privacy, or cannot work with them.

Secure aggregation hides each party's input in a sum. A party is a pod, or a member: a client of an external group. So
a host, a pod with several clients, counts once. Differential privacy adds noise that protects a unit: one record, or a
whole client. A job with either of them ``hides_clients``.

The checks run before a job is accepted. They protect the coordinator from mistakes. A site does not rely on them, and
enforces its own policy.
"""

import json
from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress
from typing import Any, Final

from fedjob_operator._api.problems import Problem, show
from fedjob_operator._api.resolve import (
    client_privacy,
    evaluation_modes,
    federation_of,
    group_capacity,
    group_size,
    has_on_demand_pods,
    has_server_app,
    is_secure,
    lacks_sites,
    min_reports,
    over_select,
    scripts_of,
    update_weighting,
)
from fedjob_operator._api.spec import ClientGroup, FederatedJobSpec, built_in_model_name
from fedjob_operator._api.types import EvaluationMode, as_object, count_of
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_operator._api.workload import WorkloadRules
from fedjob_operator._validation.traits import PRIVACY_RULES, broken_rules
from fedjob_protocol._privacy.settings import MAX_PARTIES, Differential, Privacy, PrivacyUnit
from fedjob_protocol._registry.builtin import MODEL_TRAITS
from fedjob_protocol._registry.references import is_script
from fedjob_protocol._registry.workloads import part_of_tables
from fedjob_protocol.aggregator_api import Acknowledgement, Weighting
from fedjob_protocol.config import Device

LAST_APPLIED_ANNOTATION: Final = "kubectl.kubernetes.io/last-applied-configuration"
_FLOWER: Final = "fedjob_client.flower:App"
_COLUMNS: Final = "spec.privacy.columns"
PROTECTIONS: Final = {
    "secureAggregation": "{}",
    "differential": "its unit, noiseMultiplier and maxEpsilon",
}
"""The fields of `spec.privacy` that turn something on, each with a hint at its value."""
NEEDS_WEIGHTING: Final = (
    "missing; under secure aggregation, unequal weights can show one party's update; state Uniform, or Examples to "
    "accept that"
)
_EITHER: Final = "secure aggregation or differential privacy"


def privacy_contradictions(spec: FederatedJobSpec) -> Iterator[Problem]:
    """Yield the fields that contradict ``spec.privacy``. The CRD states these rules in CEL, too."""
    if (privacy := spec.privacy) is None:
        return
    if privacy.columns and not privacy.hides_clients:
        yield Problem(_COLUMNS, "are only for secureAggregation or differential; add one of them, or remove the list")
    if is_secure(spec) and has_on_demand_pods(spec):
        yield Problem("spec.clientPods", "PerRound, but parties must stay until their sum is unmasked; use PerJob")
    if privacy.of_unit(PrivacyUnit.CLIENT) and spec.strategy.weighting is not Weighting.UNIFORM:
        message = f"{spec.strategy.weighting}, but differential privacy for clients needs equal weights; remove it"
        yield Problem("spec.strategy.weighting", message)


def lacks_weighting(spec: FederatedJobSpec) -> bool:
    """Return whether a job would mask weighted updates only because that is the default. The CRD states this, too.

    It is no contradiction, since the traits of a user's algorithm are not known yet when a manifest is parsed.
    """
    is_stated = "weighting" in spec.strategy.model_fields_set
    return is_secure(spec) and not is_stated and update_weighting(spec) is Weighting.EXAMPLES


def privacy_problems(spec: FederatedJobSpec, *, is_packed_later: bool = False) -> Iterator[Problem]:
    """Yield the settings that do not work with a job's protections, given a spec without `spec_problems`.

    Args:
        spec: The spec.
        is_packed_later: `fedjob run` has yet to choose ``clientsPerPod`` for the groups that have none.
    """
    if (privacy := client_privacy(spec)) is None:
        return
    knows_clients = not lacks_sites(spec)  # a federation may have yet to list its sites
    if privacy.secure_aggregation and knows_clients:
        yield from _party_problems(spec, privacy.secure_aggregation.min_parties, is_packed_later=is_packed_later)
    yield from _strategy_problems(spec, privacy)
    if lacks_weighting(spec):
        yield Problem("spec.strategy.weighting", NEEDS_WEIGHTING)
    if privacy.of_unit(PrivacyUnit.RECORD):
        yield from _record_privacy_problems(spec)
    if settings := privacy.of_unit(PrivacyUnit.CLIENT):
        yield from _client_privacy_problems(spec, settings)
    yield from part_of_tables("rules", WorkloadRules).privacy_problems(spec, privacy)


def valueless_privacy(document: Any) -> list[Problem]:
    """Return a problem for each protection that a manifest names without a value."""
    privacy = _privacy_of(document)
    return [
        Problem(f"spec.privacy.{name}", f"has no value, which would turn it off; write {example}, or remove the line")
        for name, example in PROTECTIONS.items()
        if name in privacy and privacy[name] is None
    ]


def dropped_privacy(job: FederatedJob) -> list[Problem]:
    """Return a problem if a protection is lost on a cluster: it has no value, or an older CRD does not know it."""
    text = job.metadata.annotations.get(LAST_APPLIED_ANNOTATION, "")
    applied = None
    if '"privacy"' in text:
        with suppress(ValueError, RecursionError):
            applied = json.loads(text)
    was_requested = any(value is not None for value in _privacy_of(applied).values())
    if was_requested and job.spec.privacy is None:
        message = "is in the applied manifest, but the cluster dropped it, as an older CRD does"
        return [
            Problem("spec.privacy", f"{message}; upgrade the chart with its CRD, delete the job, and apply it again")
        ]
    # A field without a value is null. The cluster stores a null, but `kubectl apply` removes it before it sends the
    # job, so look in the applied manifest, too.
    stored = job.spec.privacy.model_dump(by_alias=True, exclude_unset=True) if job.spec.privacy else None
    problems = valueless_privacy({"spec": {"privacy": stored}}) or valueless_privacy(applied)
    if not problems and job.spec.privacy == Privacy():
        message = "turns nothing on, perhaps since a field had no value; write `secureAggregation: {}`, or remove it"
        return [Problem("spec.privacy", message)]
    return problems


def _privacy_of(document: Any) -> Mapping[str, Any]:
    """Return ``spec.privacy`` of an unparsed manifest; empty if it is missing or malformed."""
    spec = as_object(as_object(document).get("spec"))
    return as_object(spec.get("privacy"))


# Parties


def party_sizes(spec: FederatedJobSpec, size_of: Callable[[ClientGroup], int] = group_size) -> list[int]:
    """Return the number of clients in each pod or member."""
    sizes = []
    for group in spec.client_groups:
        size = size_of(group)
        per_pod = group.clients_per_pod or 1
        sizes += [min(per_pod, size - first) for first in range(0, size, per_pod)]
    return sizes


def largest_sum(spec: FederatedJobSpec) -> tuple[str, int]:
    """Return the purpose and the parties of the largest sum that is possible, with all groups at maxReplicas."""
    sizes = party_sizes(spec, group_capacity)
    has_masked_survey = spec.privacy and spec.privacy.columns and not spec.privacy.differential
    if has_masked_survey:
        return "the data check of tables", len(sizes)
    if EvaluationMode.CLIENTS in evaluation_modes(spec):
        return "an evaluation by clients", len(sizes)
    policy = spec.round_policy
    clients = sum(sizes)
    wanted = count_of(policy.clients_per_round or clients, clients)  # the fields may be percentages
    extra = count_of(policy.over_select, wanted)
    return "a round", min(wanted + extra, len(sizes))


def _party_problems(spec: FederatedJobSpec, min_parties: int, *, is_packed_later: bool) -> Iterator[Problem]:
    """Yield the problems of secure sums with too few or too many parties."""
    has_hosts = any((group.clients_per_pod or 1) > 1 for group in spec.client_groups)
    parties = len(party_sizes(spec))
    requirement = f"secure aggregation needs {min_parties} (minParties)"
    if parties < min_parties:
        if has_hosts:
            remedy = "a worker counts once, so lower clientsPerPod"
        elif federation_of(spec):
            remedy = "invite more sites, or remove spec.privacy if the sites agree to do without secure aggregation"
        else:
            remedy = "add clients"
        noun = "party" if parties == 1 else "parties"
        yield Problem("spec.clientGroups", f"have {parties} {noun}, but {requirement}; {remedy}")
    elif min_reports(spec) < min_parties:
        field = "minReports" if spec.round_policy.min_reports else "clientsPerRound"
        yield Problem(f"spec.roundPolicy.{field}", f"{min_reports(spec)}, but {requirement}; raise it")

    may_be_packed = is_packed_later and not over_select(spec)
    purpose, most_parties = largest_sum(_most_packed(spec) if may_be_packed else spec)
    if most_parties > MAX_PARTIES:
        cause = f"{purpose} could have {most_parties} parties, but secure aggregation takes at most {MAX_PARTIES}"
        remedy = "use fewer clients" if scripts_of(spec) else "let clients share pods with clientsPerPod"
        if purpose == "a round":
            remedy += ", or lower roundPolicy.clientsPerRound"
        yield Problem("spec.clientGroups", f"{cause}; {remedy}")
    if has_hosts and over_select(spec):
        cause = "is not possible with secure aggregation and clientsPerPod, as a worker's sum cannot be divided"
        yield Problem("spec.roundPolicy.overSelect", f"{cause}; remove one")


def _most_packed(spec: FederatedJobSpec) -> FederatedJobSpec:
    """Return the spec in which each group without ``clientsPerPod`` has all its clients in one pod."""
    groups = []
    for group in spec.client_groups:
        if group.external or group.clients_per_pod or is_script(group.trainer):
            groups.append(group)
        else:
            groups.append(group.model_copy(update={"clients_per_pod": max(group_capacity(group), 1)}))
    return spec.model_copy(update={"client_groups": tuple(groups)})


# Strategies, models and trainers


def _strategy_problems(spec: FederatedJobSpec, privacy: Privacy) -> Iterator[Problem]:
    yield from broken_rules(spec, PRIVACY_RULES)
    if has_server_app(spec) and not privacy.of_unit(PrivacyUnit.RECORD):  # that unit refuses every Flower app below
        message = f"a Flower app's ServerApp reads each reply, so it cannot run with {_EITHER}"
        yield Problem("spec.privacy", f"{message}; run the app as a manifest, from `fedjob init --flower`")


def _record_privacy_problems(spec: FederatedJobSpec) -> Iterator[Problem]:
    model = MODEL_TRAITS.get(built_in_model_name(spec) or "")
    # A model that brings its own algorithm is judged by the rules on algorithms.
    if model is not None and not model.algorithm and not model.has_example_gradients:
        remedy = "use mlp, or a TorchTrainer" if model.takes_images else "use unit Client, or secure aggregation alone"
        message = f"{spec.model.name} has no gradients per example, which differential privacy for records clips"
        yield Problem("spec.model.name", f"{message}; {remedy}")
    if spec.model.exclude:
        yield Problem("spec.model.exclude", "personal layers are not supported with unit Record; remove it")
    for index, group in enumerate(spec.client_groups):
        if group.trainer is None and group.device is Device.GPU:
            message = "built-in models train on the CPU with unit Record; use CPU, or a TorchTrainer"
            yield Problem(f"spec.clientGroups[{index}].device", message)
        if group.trainer == _FLOWER:
            message = "a Flower app has its own training loop, so its examples cannot be clipped"
            yield Problem(f"spec.clientGroups[{index}].trainer", f"{message}; use unit Client, or a TorchTrainer")


def _client_privacy_problems(spec: FederatedJobSpec, settings: Differential) -> Iterator[Problem]:
    clip_norm = spec.strategy.parameters.get("clipNorm")
    if clip_norm is not None and clip_norm != settings.clip_norm:
        message = f"{show(clip_norm)}, but privacy.differential clips each update to {settings.clip_norm:g}; remove it"
        yield Problem("spec.strategy.parameters.clipNorm", message)
    if spec.aggregator.replicas > 1 and spec.aggregator.replication.ack is not Acknowledgement.MAJORITY:
        message = "None, so a failover could repeat a round, and spend its budget twice; use Majority"
        yield Problem("spec.aggregator.replication.ack", message)
    if EvaluationMode.CLIENTS in evaluation_modes(spec):
        leak = "their exact metrics would defeat differential privacy for clients"
        is_implied = evaluation_modes(spec) != spec.evaluation.modes  # the manifest does not ask for this mode itself
        if spec.model.exclude:
            message = f"only the clients have the personal layers of model.exclude, but {leak}; set it to []"
            yield Problem("spec.evaluation.modes", message)
        elif spec.evaluation.data is None and is_implied:
            message = f"the clients would evaluate, as only they have tables, but {leak}; set it to []"
            yield Problem("spec.evaluation.modes", f"{message}, or give the evaluator a file in spec.evaluation.data")
        else:
            remedy = "set it to [], or to [Evaluator] with data that need no protection in spec.evaluation.data"
            yield Problem("spec.evaluation.modes", f"has Clients, but {leak}; {remedy}")
