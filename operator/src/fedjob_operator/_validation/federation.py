"""Check a spec whose clients are the sites of a federation.

A federation is a set of sites that have joined once, so they need no tokens. Each approves a job's settings before it
takes part. The spec names the federation in an external group, whose clients the operator does not start. The checks
run before a job is accepted.
"""

import re
from collections.abc import Iterator
from typing import Final

from fedjob_operator._api.problems import Problem
from fedjob_operator._api.resolve import (
    algorithm_title,
    clients_per_round,
    federation_group,
    federation_of,
    has_server_app,
    is_secure,
    min_clients,
    min_reports,
    nodes_of,
    project_of,
    sites_of,
    traits,
)
from fedjob_operator._api.spec import ClientGroup, FederatedJobSpec
from fedjob_operator._api.types import EvaluationMode
from fedjob_protocol._federation.job_scope import MAX_PINNED_IMAGE, PINNED_IMAGE_PATTERN
from fedjob_protocol._messages.group_data import effective_data
from fedjob_protocol._privacy.settings import MIN_PARTIES
from fedjob_protocol._registry.builtin import DATA_SETS, DATA_SETS_WITH_PATH
from fedjob_protocol.config import CLAIM_FOLDER

ONLY_AT_SITES: Final = "is not allowed for external groups, except those of a federation without a project"
NEEDS_DIGEST: Final = (
    "must be NAME@sha256:DIGEST, since sites approve an image by its digest; "
    "`docker buildx imagetools inspect NAME:TAG` shows it"
)
NO_VECTORIZED_IMAGE: Final = "is for training pods, which cannot follow spec.training.vectorize; remove one of them"
NO_INITIAL_FILE: Final = (
    "the sites of a federation approve the digest of the initial model, but the operator reads no files; "
    "use federatedJob, or `fedjob run` with the file"
)
NO_DATA_PATH: Final = (
    "is not for a federation, whose sites choose their own files; set only data.name, to the data set that they offer"
)
NO_PART_OF_DATA: Final = (
    "a job cannot choose a part of a site's files; remove partition, maxTrainSamples and maxTestSamples"
)
DIVISIBLE_DATA: Final = tuple(name for name in DATA_SETS if name not in DATA_SETS_WITH_PATH)
"""The data sets that are public or generated, and so none of a site's own files."""
NO_EVALUATOR_DATA: Final = (
    f"the script's args name {CLAIM_FOLDER}, which the evaluator lacks, since only the sites have the data; "
    "set it to [Clients], or set spec.evaluation.data.claimName"
)
NO_MASKED_LAYERS: Final = (
    "sites refuse personal layers under secure aggregation, since a server could spoil those of a site's peers; "
    "remove it"
)
NO_MASKED_MEMORY: Final = (
    "keeps memory at each site, which sites refuse under secure aggregation; use a strategy without, such as FedAvg"
)


def federation_contradictions(spec: FederatedJobSpec) -> Iterator[Problem]:
    """Yield the fields that contradict ``external.federation``. The CRD states these rules in CEL, too."""
    groups = {index: group.external for index, group in enumerate(spec.client_groups) if group.external}
    for index, external in groups.items():
        path = f"spec.clientGroups[{index}].external"
        if external.federation and external.token_secret_ref:
            yield Problem(f"{path}.tokenSecretRef", "is not for a federation, whose sites need no tokens; remove it")
        if external.federation and external.min_clients > 1:
            remedy = "to go on without some sites, set spec.minClients and spec.roundPolicy.minReports"
            yield Problem(f"{path}.minClients", f"is not for a federation, which has a slot for each site; {remedy}")
        if external.project and not external.federation:
            yield Problem(f"{path}.project", "needs the federation that has this project; set external.federation")
    if any(external.project for external in groups.values()) and len(spec.client_groups) > 1:
        yield Problem("spec.clientGroups", "a project covers only the rows of its sites; remove the other groups")
    if federation_of(spec) and len(groups) > 1:
        message = f"have {len(groups)} external groups, but that of a federation must be the only one"
        yield Problem("spec.clientGroups", f"{message}; invite the other clients to the federation")


def site_pod_contradictions(path: str, group: ClientGroup) -> Iterator[Problem]:
    """Yield an external group's ``image``, ``gpus`` and ``resources``, unless sites can approve them. So does CEL."""
    image = group.image
    if group.external and group.external.federation and not group.external.project:
        if image and not (len(image) <= MAX_PINNED_IMAGE and re.fullmatch(PINNED_IMAGE_PATTERN, image)):
            yield Problem(f"{path}.image", NEEDS_DIGEST)
        return
    for name, is_set in {"image": image, "gpus": group.gpus, "resources": group.resources}.items():
        if is_set:
            yield Problem(f"{path}.{name}", ONLY_AT_SITES)


def unapprovable(spec: FederatedJobSpec, *, on_cluster: bool) -> Iterator[Problem]:
    """Yield the settings that sites cannot approve, or would all refuse. The CRD states these rules in CEL, too."""
    if (group := federation_group(spec)) is None:
        return
    path = f"spec.clientGroups[{spec.client_groups.index(group)}]"
    if project_of(spec):
        yield from _project_problems(spec)
    if group.image is not None:
        yield from _image_problems(f"{path}.image", spec)
    if has_server_app(spec):
        cause = "a ServerApp chooses the settings of each round, so the sites of a federation cannot approve them"
        yield Problem("spec.clientGroups", f"{cause}; run the app as a manifest, from `fedjob init --flower`")
    if on_cluster:
        yield from _cluster_problems(f"{path}.data", spec, group)


def _cluster_problems(data_path: str, spec: FederatedJobSpec, group: ClientGroup) -> Iterator[Problem]:
    """Yield what no site takes from a cluster. `fedjob run` learns of the last three from the sites' offers."""
    if spec.model.init_from is not None and spec.model.init_from.federated_job is None:
        yield Problem("spec.model.initFrom", NO_INITIAL_FILE)
    data = effective_data(spec.data, group.data)
    if data.path is not None:
        yield Problem(f"{data_path}.path", NO_DATA_PATH)
    if (data.partition or data.max_train_samples or data.max_test_samples) and data.name not in DIVISIBLE_DATA:
        yield Problem(data_path, NO_PART_OF_DATA)
    if _evaluator_lacks_data(spec, group):
        yield Problem("spec.evaluation.modes", NO_EVALUATOR_DATA)
    if is_secure(spec) and spec.model.exclude:
        yield Problem("spec.model.exclude", NO_MASKED_LAYERS)
    if is_secure(spec) and traits(spec).keeps_memory:
        yield Problem("spec.strategy.name", NO_MASKED_MEMORY)


def _evaluator_lacks_data(spec: FederatedJobSpec, group: ClientGroup) -> bool:
    evaluation = spec.evaluation
    has_own_settings = evaluation.data is not None or evaluation.template is not None
    follows_sites = len(spec.client_groups) == 1 and EvaluationMode.EVALUATOR in evaluation.modes
    follows_sites &= nodes_of(group) == 1  # otherwise the sites evaluate
    return follows_sites and not has_own_settings and any(CLAIM_FOLDER in argument for argument in group.args or ())


def _image_problems(path: str, spec: FederatedJobSpec) -> Iterator[Problem]:
    """Yield an image for a job that no site runs in a training pod."""
    if not traits(spec).trains or traits(spec).has_queries:
        yield Problem(path, f"is for training pods, but sites run {algorithm_title(spec)} without one; remove it")
    elif spec.training.vectorize:
        yield Problem(path, NO_VECTORIZED_IMAGE)


def _project_problems(spec: FederatedJobSpec) -> Iterator[Problem]:
    """Yield the settings with which a total could show less than all sites of a project."""
    sites = len(sites_of(spec))  # 0 until the hub has listed them
    if sites >= MIN_PARTIES and not is_secure(spec):
        remedy = "draft the job with `fedjob init --project`"
        yield Problem("spec.privacy.secureAggregation", f"missing, but a project of {sites} sites needs it; {remedy}")
    counts = {
        "spec.roundPolicy.clientsPerRound": clients_per_round(spec),
        "spec.roundPolicy.minReports": min_reports(spec),
        "spec.minClients": min_clients(spec),
    }
    for path, count in counts.items():
        if count < sites:
            yield Problem(path, f"is {count}, but a project's job needs all its {sites} sites; remove it")
            return  # the later ones default to the first
