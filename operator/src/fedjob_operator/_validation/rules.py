"""Find the settings of a spec that the operator, or ``fedjob run``, cannot honour.

A manifest is checked in two stages. `spec_problems` finds fields that contradict each other. If there are none, the
operator calls `unsupported_on_cluster`, and a local run `local_problems`. Both collect the rules of all subjects, in
the order in which users see them. A job with any problem is refused before it has a pod.
"""

import json
import re
from collections.abc import Collection, Iterator, Mapping
from typing import Any, Final

from fedjob_operator._api.common_metadata import refused_keys
from fedjob_operator._api.problems import Problem, not_built_in
from fedjob_operator._api.resolve import data_sections, data_set_name, has_on_demand_pods, scripts_of
from fedjob_operator._api.same_rows import same_rows_problems
from fedjob_operator._api.spec import FederatedJobSpec
from fedjob_operator._api.types import LateJoiners, as_object, entries
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_operator._validation.code import cluster_code_problems
from fedjob_operator._validation.data_claims import claim_problems
from fedjob_operator._validation.federation import unapprovable
from fedjob_operator._validation.initial_evaluation import initial_evaluation_problems
from fedjob_operator._validation.local_baseline import baseline_problems
from fedjob_operator._validation.parameters import builtin_problems, training_problems
from fedjob_operator._validation.privacy import privacy_problems
from fedjob_operator._validation.results import ignored_results_fields, results_problems
from fedjob_operator._validation.scripts import evaluator_problems, script_problems
from fedjob_operator._validation.stateless import stateless_problems
from fedjob_operator._validation.tables import table_problems
from fedjob_operator._validation.training import group_training_problems, local_steps_problems, vectorize_problems
from fedjob_protocol._registry.builtin import DATA_SETS, STRATEGIES
from fedjob_protocol._registry.references import module_of
from fedjob_protocol._storage.object_urls import is_object_url, url_parts, url_problem
from fedjob_protocol._tables.summary import IMAGES, TEXTS


def unsupported_on_cluster(spec: FederatedJobSpec) -> list[Problem]:
    """Return the features of a spec without `spec_problems` that the operator does not support.

    Names of models and data sets are not checked if a group has its own image, nor names of strategies if the
    aggregator has: the images may know others.
    """
    problems = [
        *_initial_file_problems(spec),
        *cluster_code_problems(spec),
        *_token_problems(spec),
        *_host_problems(spec),
        *(Problem("spec.commonMetadata", message) for message in refused_keys(spec.common_metadata)),
        *unapprovable(spec, on_cluster=True),
        *same_rows_problems(spec, has_pods=True),
        *evaluator_problems(spec),
    ]
    if not any(group.image for group in spec.client_groups):
        problems += builtin_problems(spec)
    strategies = None if has_image(spec.aggregator.template, "aggregator") else STRATEGIES.keys()
    problems += _unsupported(spec, strategies)
    problems += privacy_problems(spec)
    return problems


def _initial_file_problems(spec: FederatedJobSpec) -> Iterator[Problem]:
    path = "spec.model.initFrom.file"
    file = spec.model.init_from.file if spec.model.init_from else None
    if file is None:
        return
    is_local_path = url_parts(file) is None
    if is_local_path:
        yield Problem(path, "is only for `fedjob run`; on a cluster use claim or federatedJob, or the URL of an object")
    if is_object_url(file) and all(group.external for group in spec.client_groups):
        yield Problem(path, "is read by a client's pod, but all groups are external; use claim or federatedJob")


def _token_problems(spec: FederatedJobSpec) -> Iterator[Problem]:
    for index, group in enumerate(spec.client_groups):
        external = group.external
        if external is None or external.federation:
            continue
        if external.members and not external.token_secret_ref:
            message = "missing; name a Secret with one key for each member"
            yield Problem(f"spec.clientGroups[{index}].external.tokenSecretRef", message)


_CLIENT_REFERENCE: Final = re.compile(r"(?<!\$)(?:\$\$)*(\$\(FEDJOB_CLIENT_(?:INDEX|NAME)\))")
"""A template's reference to the one client of a pod; ``$$`` is a plain ``$``."""


def _host_problems(spec: FederatedJobSpec) -> Iterator[Problem]:
    """Yield the groups with several clients in a pod whose template is written for one. The CRD cannot check that."""
    for index, group in enumerate(spec.client_groups):
        if group.clients_per_pod in (None, 1):
            continue
        if reference := _CLIENT_REFERENCE.search(json.dumps(group.template)):
            (variable,) = reference.groups()
            yield Problem(
                f"spec.clientGroups[{index}].clientsPerPod",
                f"{group.clients_per_pod}, but the template refers to {variable}, so all clients of a pod would "
                "get the data of its first one; mount the data of all clients and let your trainer choose by "
                "context.index, or remove clientsPerPod",
            )


def has_image(template: Mapping[str, Any] | None, container: str) -> bool:
    """Return whether a template sets the image of a container."""
    containers = entries(as_object(as_object(template).get("spec")).get("containers"))
    return any(item.get("name") == container and isinstance(item.get("image"), str) for item in containers)


def local_problems(job: FederatedJob, strategies: Collection[str] = STRATEGIES.keys()) -> list[Problem]:
    """Return the features of a spec without `spec_problems` that `fedjob run` does not support.

    Args:
        job: The job.
        strategies: Names of the strategies that are built in or installed.
    """
    spec = job.spec
    origin = job.spec.model.init_from
    problems = [*builtin_problems(spec), *_unsupported(spec, strategies), *privacy_problems(spec, is_packed_later=True)]
    problems += unapprovable(spec, on_cluster=False)
    problems += same_rows_problems(spec, has_pods=False)
    if origin is not None and origin.claim is not None:
        problems.append(Problem("spec.model.initFrom.claim", "is only for clusters; use file or federatedJob"))
    if spec.aggregator.storage.continue_from:
        problems.append(Problem("spec.aggregator.storage.continueFrom", "is only for clusters; use `fedjob resume`"))
    if spec.suspend:
        problems.append(Problem("spec.suspend", "is only for clusters; interrupt the run, then use `fedjob resume`"))
    return problems


def local_notes(job: FederatedJob) -> list[Problem]:
    """Return the fields that `fedjob run` ignores because they are about pods and volumes."""
    paths = [f"spec.{name}" for name, is_set in _cluster_fields(job.spec).items() if is_set]
    notes = [Problem(path, "is ignored by `fedjob run`") for path in paths]
    return [*notes, *ignored_results_fields(job.spec)]


def _cluster_fields(spec: FederatedJobSpec) -> dict[str, object]:
    """Return, for each field that only a cluster follows, whether it is set."""
    of_groups: dict[str, object] = {}
    for index, group in enumerate(spec.client_groups):
        path = f"clientGroups[{index}]"
        of_groups |= {
            f"{path}.image": group.image and not group.external,  # the sites of a federation get theirs
            f"{path}.resources": group.resources and not group.external,
            f"{path}.volumeClaimTemplates": group.volume_claim_templates,
            f"{path}.template": group.template,
            f"{path}.external.tokenSecretRef": group.external and group.external.token_secret_ref,
        }
    return of_groups | {
        # A script's draft has it, and the run's folder does keep its state.
        "clientState": spec.client_state and not scripts_of(spec),
        "code": spec.code and spec.code.config_map,
        "objectStore": spec.object_store,
        # A stored spec has the defaults written out.
        "aggregator.storage": spec.aggregator.storage.model_dump(exclude_defaults=True, exclude={"keep_every_rounds"}),
        "aggregator.template": spec.aggregator.template,
        "evaluation.gpus": spec.evaluation.gpus,
        "evaluation.resources": spec.evaluation.resources,
        "evaluation.template": spec.evaluation.template,
        "commonMetadata": spec.common_metadata,
        "managedBy": spec.managed_by,
        "serve": spec.serve.replicas,
        "ttlSecondsAfterFinished": spec.ttl_seconds_after_finished is not None,
    }


def _opened_locations(spec: FederatedJobSpec) -> Iterator[tuple[str, str]]:
    """Yield the field and the value of each path or URL that our own code opens."""
    if spec.model.init_from and spec.model.init_from.file:
        yield "spec.model.initFrom.file", spec.model.init_from.file
    sections = data_sections(spec)
    if spec.evaluation.data is not None:
        sections["spec.evaluation.data"] = spec.evaluation.data
    has_only_custom_trainers = all(group.trainer for group in spec.client_groups)
    for field, data in sections.items():
        name = data_set_name(spec, data)
        may_be_custom = name not in DATA_SETS or name in (IMAGES, TEXTS)
        if has_only_custom_trainers and may_be_custom:  # they read it themselves, from any URL
            continue
        if data.path:
            yield f"{field}.path", data.path


def _unsupported(spec: FederatedJobSpec, strategies: Collection[str] | None) -> Iterator[Problem]:
    """Yield the features that neither the operator nor `fedjob run` supports; ``None`` allows all strategies."""
    for field, location in _opened_locations(spec):
        if message := url_problem(location):
            yield Problem(field, message)
    yield from claim_problems(spec)
    yield from results_problems(spec)
    yield from training_problems(spec)
    has_custom_algorithm = bool(module_of(spec.strategy.name))  # named as module:Class
    if strategies is not None and spec.strategy.name not in strategies and not has_custom_algorithm:
        yield not_built_in("spec.strategy.name", spec.strategy.name, strategies)
        if "." in spec.strategy.name:
            yield Problem("spec.strategy.name", "has a dot; name a class of your own as module:Class")
    else:  # these rules need the traits of a known strategy
        yield from script_problems(spec)
        yield from table_problems(spec)
        yield from baseline_problems(spec)
        yield from initial_evaluation_problems(spec)
        yield from local_steps_problems(spec)
        yield from group_training_problems(spec)
        yield from vectorize_problems(spec)
        yield from stateless_problems(spec)
    if has_on_demand_pods(spec):
        yield from _on_demand_problems(spec)


def _on_demand_problems(spec: FederatedJobSpec) -> Iterator[Problem]:
    if spec.late_joiners is LateJoiners.REFUSE:
        yield Problem("spec.lateJoiners", "Refuse, but with clientPods PerRound clients only start when selected")
    for index, group in enumerate(spec.client_groups):
        if group.external is not None:
            yield Problem(f"spec.clientGroups[{index}].external", "is not possible with clientPods PerRound")
