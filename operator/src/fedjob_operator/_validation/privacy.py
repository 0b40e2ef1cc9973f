"""Settings that would defeat secure sums or differential privacy, or cannot work with them."""

import json
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import suppress
from typing import Any, Final

from fedjob_operator._api.problems import Problem, comparable_name, show
from fedjob_operator._api.resolve import (
    built_in_model,
    client_privacy,
    evaluation_modes,
    federation_of,
    group_capacity,
    group_size,
    has_on_demand_pods,
    is_secure,
    lacks_sites,
    min_reports,
    over_select,
    reads_table,
    traits,
)
from fedjob_operator._api.spec import ClientGroup, FederatedJobSpec
from fedjob_operator._api.types import EvaluationMode, as_object, count_of
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_operator._api.workload import rules_of
from fedjob_operator._validation.traits import PRIVACY_RULES, broken_rules
from fedjob_protocol._messages.group_data import effective_data, united_parameters
from fedjob_protocol._privacy.settings import MAX_PARTIES, Differential, Privacy, PrivacyUnit, differential
from fedjob_protocol._registry.builtin import MODEL_TRAITS
from fedjob_protocol._tables.summary import TABLE, Outcome
from fedjob_protocol.aggregator_api import Acknowledgement, Weighting
from fedjob_protocol.config import DataOverride, Device

LAST_APPLIED_ANNOTATION: Final = "kubectl.kubernetes.io/last-applied-configuration"
_FLOWER: Final = "fedjob_client.flower:App"
_COLUMNS: Final = "spec.privacy.columns"
PROTECTIONS: Final = {
    "tls": "true",
    "secureAggregation": "{}",
    "differential": "its unit, noiseMultiplier and maxEpsilon",
}
"""The fields of `spec.privacy` that turn something on, each with a hint at its value."""
_EITHER: Final = "secure aggregation or differential privacy"


def privacy_contradictions(spec: FederatedJobSpec) -> Iterator[Problem]:
    """Yield the problems that the CRD states in CEL, too."""
    if (privacy := spec.privacy) is None:
        return
    if privacy.tls is False and privacy.hides_clients:
        yield Problem("spec.privacy.tls", f"false, but a job with {_EITHER} always uses TLS; remove it")
    if privacy.columns and not privacy.hides_clients:
        yield Problem(_COLUMNS, "are only for secureAggregation or differential; add one of them, or remove the list")
    if is_secure(spec) and has_on_demand_pods(spec):
        yield Problem("spec.clientPods", "PerRound, but parties must stay until their sum is unmasked; use PerJob")
    if privacy.of_unit(PrivacyUnit.CLIENT) and spec.strategy.weighting is not Weighting.UNIFORM:
        message = f"{spec.strategy.weighting}, but differential privacy for clients needs equal weights; use Uniform"
        yield Problem("spec.strategy.weighting", message)


def privacy_problems(spec: FederatedJobSpec, *, is_packed_later: bool = False) -> Iterator[Problem]:
    """Yield the other problems of a spec without `spec_problems`.

    Args:
        spec: The spec.
        is_packed_later: `fedjob run` has yet to choose ``clientsPerPod`` for the groups that have none.
    """
    if (privacy := client_privacy(spec)) is None:
        return
    if privacy.secure_aggregation and not lacks_sites(spec):
        yield from _parties(spec, privacy.secure_aggregation.min_parties, is_packed_later=is_packed_later)
    yield from _strategy(spec, privacy)
    if privacy.of_unit(PrivacyUnit.RECORD):
        yield from _for_records(spec)
    if settings := privacy.of_unit(PrivacyUnit.CLIENT):
        yield from _for_clients(spec, settings)
    yield from _columns(privacy)
    yield from dict.fromkeys(_tables(spec, privacy))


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
    text, applied = job.metadata.annotations.get(LAST_APPLIED_ANNOTATION, ""), None
    if '"privacy"' in text:
        with suppress(ValueError, RecursionError):
            applied = json.loads(text)
    if job.spec.privacy is None and any(value is not None for value in _privacy_of(applied).values()):
        message = "is in the applied manifest, but the cluster dropped it, as an older CRD does"
        return [
            Problem("spec.privacy", f"{message}; upgrade the chart with its CRD, delete the job, and apply it again")
        ]
    # The CRD keeps such a null, but `kubectl apply` removes it before it sends the job.
    stored = job.spec.privacy.model_dump(by_alias=True, exclude_unset=True) if job.spec.privacy else None
    problems = valueless_privacy({"spec": {"privacy": stored}}) or valueless_privacy(applied)
    if not problems and job.spec.privacy == Privacy():
        message = "turns nothing on, perhaps since a field had no value; write `secureAggregation: {}`, or remove it"
        return [Problem("spec.privacy", message)]
    return problems


def _privacy_of(document: Any) -> Mapping[str, Any]:
    return as_object(as_object(as_object(document).get("spec")).get("privacy"))


# Parties


def party_sizes(spec: FederatedJobSpec, size_of: Callable[[ClientGroup], int] = group_size) -> list[int]:
    """Return the number of clients in each pod or member."""
    sizes = []
    for group in spec.client_groups:
        size, each = size_of(group), group.clients_per_pod or 1
        sizes += [min(each, size - first) for first in range(0, size, each)]
    return sizes


def largest_sum(spec: FederatedJobSpec) -> tuple[str, int]:
    """Return the purpose and the parties of the largest sum that is possible, with all groups at maxReplicas."""
    sizes = party_sizes(spec, group_capacity)
    if spec.privacy and spec.privacy.columns and not spec.privacy.differential:
        return "the survey of tables", len(sizes)
    if EvaluationMode.CLIENTS in evaluation_modes(spec):
        return "an evaluation by clients", len(sizes)
    policy = spec.round_policy
    wanted = count_of(policy.clients_per_round or sum(sizes), sum(sizes))
    return "a round", min(wanted + count_of(policy.over_select, wanted), len(sizes))


def _parties(spec: FederatedJobSpec, least: int, *, is_packed_later: bool) -> Iterator[Problem]:
    hosts = any((group.clients_per_pod or 1) > 1 for group in spec.client_groups)
    if (parties := len(party_sizes(spec))) < least:
        remedy = "a host counts once, so lower clientsPerPod" if hosts else "add clients"
        if federation_of(spec) and not hosts:
            remedy = "invite more sites, or remove spec.privacy if the sites agree to do without secure aggregation"
        counted = f"{parties} {'party' if parties == 1 else 'parties'}"
        found = f"have {counted}, but secure aggregation needs {least} (minParties)"
        yield Problem("spec.clientGroups", f"{found}; {remedy}")
    elif (reports := min_reports(spec)) < least:
        field = "minReports" if spec.round_policy.min_reports else "clientsPerRound"
        yield Problem(
            f"spec.roundPolicy.{field}", f"{reports}, but secure aggregation needs {least} (minParties); raise it"
        )
    purpose, most = largest_sum(_most_packed(spec) if is_packed_later and not over_select(spec) else spec)
    if most > MAX_PARTIES:
        other = ", or lower roundPolicy.clientsPerRound" if purpose == "a round" else ""
        found = f"{purpose} could have {most} parties, but secure aggregation takes at most {MAX_PARTIES}"
        yield Problem("spec.clientGroups", f"{found}; let clients share pods with clientsPerPod{other}")
    if hosts and over_select(spec):
        message = (
            "is not possible with secure aggregation and clientsPerPod, as a host's sum cannot be divided; remove one"
        )
        yield Problem("spec.roundPolicy.overSelect", message)


def _most_packed(spec: FederatedJobSpec) -> FederatedJobSpec:
    groups = tuple(
        group
        if group.external or group.clients_per_pod
        else group.model_copy(update={"clients_per_pod": max(group_capacity(group), 1)})
        for group in spec.client_groups
    )
    return spec.model_copy(update={"client_groups": groups})


# Strategies, models and trainers


def _strategy(spec: FederatedJobSpec, privacy: Privacy) -> Iterator[Problem]:
    yield from broken_rules(spec, PRIVACY_RULES)
    is_directed = spec.client_groups[0].trainer == _FLOWER and "stage" in spec.model.parameters
    if is_directed and not privacy.of_unit(PrivacyUnit.RECORD):
        message = f"a Flower app's ServerApp reads each reply, so it cannot run with {_EITHER}"
        yield Problem("spec.privacy", f"{message}; run the app as a manifest, from `fedjob init --flower`")


def _for_records(spec: FederatedJobSpec) -> Iterator[Problem]:
    model = MODEL_TRAITS.get(spec.model.name)
    is_trained = model and not model.algorithm and any(group.trainer is None for group in spec.client_groups)
    if model and is_trained and not model.has_example_gradients:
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


def _for_clients(spec: FederatedJobSpec, settings: Differential) -> Iterator[Problem]:
    if (own := spec.strategy.parameters.get("clipNorm")) is not None and own != settings.clip_norm:
        message = f"{show(own)}, but privacy.differential clips each update to {settings.clip_norm:g}; remove it"
        yield Problem("spec.strategy.parameters.clipNorm", message)
    if spec.aggregator.replicas > 1 and spec.aggregator.replication.ack is not Acknowledgement.MAJORITY:
        message = "None, so a failover could repeat a round, and spend its budget twice; use Majority"
        yield Problem("spec.aggregator.replication.ack", message)
    if EvaluationMode.CLIENTS in evaluation_modes(spec):
        leak = "their exact metrics would defeat differential privacy for clients"
        if spec.evaluation.data is None and evaluation_modes(spec) != spec.evaluation.modes:
            message = f"the clients would evaluate, as only they have tables, but {leak}; set it to []"
            yield Problem("spec.evaluation.modes", f"{message}, or give the evaluator a file in spec.evaluation.data")
        else:
            remedy = "set it to [], or to [Evaluator] with data that need no protection in spec.evaluation.data"
            yield Problem("spec.evaluation.modes", f"has Clients, but {leak}; {remedy}")


# Tables


def _columns(privacy: Privacy) -> Iterator[Problem]:
    columns = privacy.columns or ()
    if twice := _repeated(column.name for column in columns):
        yield Problem(_COLUMNS, f"{show(twice)} is listed twice; letter case and blanks make no difference")
    for index, column in enumerate(columns):
        path, figures = f"{_COLUMNS}[{index}]", {"mean": column.mean, "scale": column.scale}
        if column.categories is None:
            if privacy.differential and (absent := [name for name, value in figures.items() if value is None]):
                found = f"{show(column.name)} has no {' and '.join(absent)}, and differential privacy computes none"
                yield Problem(path, f"{found}; state rough values from public knowledge, not from the data")
            continue
        if twice := _repeated(column.categories):
            yield Problem(f"{path}.categories", f"{show(twice)} is listed twice")
        for name in (name for name, value in figures.items() if value is not None):
            yield Problem(f"{path}.{name}", f"is only for numbers, but {show(column.name)} has categories; remove it")


def _tables(spec: FederatedJobSpec, privacy: Privacy) -> Iterator[Problem]:
    """Check what the manifest knows: a member's policy may make any data a table, and may fix its parameters."""
    is_needed = not traits(spec).trains or any(reads_table(spec, group) for group in spec.client_groups)
    if is_needed and not privacy.columns:
        found = f"missing; with {_EITHER} no site tells its columns"
        yield Problem(_COLUMNS, f'{found}, so list them: [{{name: age}}, {{name: sex, categories: ["f", "m"]}}]')
    if privacy.columns and not is_needed and not any(group.trainer or group.external for group in spec.client_groups):
        yield Problem(_COLUMNS, f"are only for the data set {TABLE}; remove them")
    for index, group in enumerate(spec.client_groups):
        if effective_data(spec.data, group.data).name != TABLE or (group.trainer and not privacy.columns):
            continue
        override = group.data or DataOverride()
        given, own = united_parameters(spec.data, override), f"spec.clientGroups[{index}].data.parameters"
        for name, message in _parameters(spec, privacy, group, given):
            is_own = spec.data is None or override.name is not None or name in (override.parameters or {})
            yield Problem(f"{own if is_own else 'spec.data.parameters'}.{name}", message)
        if privacy.columns and group.trainer is None and built_in_model(spec).outcome is not Outcome.NONE:
            yield from _outcomes(spec, privacy, given)


def _parameters(
    spec: FederatedJobSpec, privacy: Privacy, group: ClientGroup, given: Mapping[str, Any]
) -> Iterator[tuple[str, str]]:
    outcome = built_in_model(spec).outcome
    for name in {Outcome.SURVIVAL: ("time", "event"), Outcome.NONE: ()}.get(outcome, ("label",)):
        if (value := given.get(name)) is None and group.external is None:
            yield name, f"missing; with {_EITHER} no site tells its columns, so name this one"
        elif value is not None and not isinstance(value, str | bool):  # YAML reads the name y as true
            yield name, f"{show(value)} is a number, but with {_EITHER} the column needs its name, as a string"
    is_classifier = group.trainer is None and outcome is Outcome.CLASSES
    states_classes = given.get("classes") or given.get("positive")
    if is_classifier and group.external is None and not states_classes:
        remedy = rules_of(spec).missing_classes_remedy(given)
        if remedy is not None:
            yield "classes", f"missing; with {_EITHER} no site tells its labels, so {remedy}"
    if privacy.differential and given.get("classWeights") == "Balanced":
        yield "classWeights", "Balanced needs exact counts, which differential privacy rules out; state the weights"
    if differential(privacy, PrivacyUnit.RECORD):
        if given.get("missing") == "Drop":
            yield "missing", "Drop makes the public number of rows depend on their cells; use Fill"
        if given.get("heldOut") == 0 and not given.get("testPath") and EvaluationMode.CLIENTS in evaluation_modes(spec):
            remedy = "hold rows out, or set spec.evaluation.modes to []"
            yield "heldOut", f"0, so the clients would send exact metrics of their protected rows; {remedy}"


def _outcomes(spec: FederatedJobSpec, privacy: Privacy, given: Mapping[str, Any]) -> Iterator[Problem]:
    listed = {comparable_name(column.name): column for column in privacy.columns or ()}
    for name in ("label", "time", "event"):
        if not isinstance(value := given.get(name), str):
            continue
        column = listed.get(comparable_name(value))
        if built_in_model(spec).outcome is not Outcome.VALUES:
            if column:
                yield Problem(_COLUMNS, f"{show(value)} is the {name}, not an input; remove it from the list")
        elif column and column.categories:
            yield Problem(
                _COLUMNS, f"{show(value)} is the label of a {spec.model.name} model, so it cannot have categories"
            )
        elif column is None and privacy.differential:
            found = f"the label {show(value)} is missing, and differential privacy computes no mean and scale for it"
            yield Problem(_COLUMNS, f"{found}; list it with both")


def _repeated(names: Iterable[str]) -> str | None:
    seen = set[str]()
    for name in names:
        if comparable_name(name) in seen:
            return name
        seen.add(comparable_name(name))
    return None
