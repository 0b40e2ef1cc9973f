"""Decide which checks a job needs, and explain those that this machine cannot do. Jobs here have their layout."""

from collections.abc import Iterable, Iterator

from fedjob._manifest.checks import problems_here
from fedjob_operator._api.problems import Problem
from fedjob_operator._api.resolve import built_in_model, federation_group, group_size, is_surveyed, num_clients, traits
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_operator._core.state.clients import client_group
from fedjob_operator._validation.rules import local_notes
from fedjob_protocol._messages.group_data import effective_data
from fedjob_protocol._registry.builtin import DATA_SETS, STRATEGIES
from fedjob_protocol._tables.summary import IMAGES, TABLE, TEXTS


def is_for_cluster(job: FederatedJob) -> bool:
    """Return whether a job has settings for a cluster, whose images and volumes may have what this machine lacks."""
    fields = {note.path for note in local_notes(job)}
    if job.spec.aggregator.storage.model_fields_set <= {"size"}:  # the draft of a fine-tuning has it, wherever it runs
        fields.discard("spec.aggregator.storage")
    return bool(fields or problems_here(job))


def needed_here(job: FederatedJob, problems: Iterable[Problem]) -> list[Problem]:
    """Return the problems that are not about the trainers of external clients, which may have other packages."""
    groups = enumerate(job.spec.client_groups)
    elsewhere = {f"spec.clientGroups[{position}].trainer" for position, group in groups if group.external}
    return [problem for problem in problems if problem.path not in elsewhere]


def can_compare_data(job: FederatedJob) -> bool:
    """Return whether all clients read tables, images or texts on this machine."""
    return all(is_surveyed(job.spec, group) and not group.external for group in job.spec.client_groups)


def uncompared(job: FederatedJob) -> Iterator[str]:
    """Explain which data are not checked, in a job whose data cannot be compared."""
    if any(group.external for group in job.spec.client_groups):
        yield "the data at the sites; each site can check its own with `fedjob-client check MANIFEST`"
    elif num_clients(job.spec) > 1:
        yield "the data of the other clients; --client N tries another one"


def data_at_sites(job: FederatedJob) -> str | None:
    """Return a message if a job names a data set that only the sites of its federation have."""
    group = federation_group(job.spec)
    if group is None:
        return None
    data = effective_data(job.spec.data, group.data)
    is_built_in = data.name is None or data.name in DATA_SETS
    lacks_path = data.name in (IMAGES, TEXTS) and not data.path
    if is_built_in and not lacks_path:
        return None
    kind = built_in_model(job.spec).data_set or TABLE
    remedy = f"to try a file of your own, set spec.data.name={kind} and spec.data.path=FILE"
    return f"only the sites have the data {data.name!r}; {remedy}"


def needs_trial(job: FederatedJob) -> bool:
    """Return whether a job trains, or runs an algorithm of the user's."""
    return traits(job.spec).trains or job.spec.strategy.name not in STRATEGIES


def first_local_client(job: FederatedJob) -> int | None:
    """Return the index of the first client that is not external, if there is one."""
    local = {group.name for group in job.spec.client_groups if not group.external and group_size(group)}
    return next((entry.first for entry in job.status.layout if entry.group in local), None)


def untried(job: FederatedJob, tried: int | None) -> Iterator[str]:
    """Name each trainer that the trial of one client, or of none, has not run."""
    if tried is None:
        problem = data_at_sites(job)
        yield f"the training: {problem}, with --client 0" if problem else "the training; --client 0 tries it here"
        return
    seen = {client_group(job, tried).trainer}
    first_clients = {entry.group: entry.first for entry in job.status.layout}
    for group in job.spec.client_groups:
        if group.trainer not in seen and group_size(group):
            seen.add(group.trainer)
            yield f"the trainer of group {group.name}; --client {first_clients[group.name]} tries it"
