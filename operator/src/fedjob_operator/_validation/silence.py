"""Refuse ``roundPolicy.onSilence: LeaveOut`` in a job that could never go on without a client.

The CRD states the same rule in CEL. Whether a whole worker can be left out is decided while the job runs, since
``fedjob run`` chooses the workers only for its machine.
"""

from collections.abc import Iterator
from typing import Final

from fedjob_operator._api.problems import Problem
from fedjob_operator._api.resolve import algorithm_title, federation_of, group_capacity, lacks_sites, project_of, traits
from fedjob_operator._api.spec import FederatedJobSpec
from fedjob_operator._api.types import OnSilence, count_of

_PATH: Final = "spec.roundPolicy.onSilence"


def silence_contradictions(spec: FederatedJobSpec) -> Iterator[Problem]:
    """Yield the reason why no silent client could be left out, even with all groups at ``maxReplicas``."""
    policy = spec.round_policy
    if policy.on_silence is not OnSilence.LEAVE_OUT:
        return
    if project_of(spec):
        yield Problem(_PATH, "is LeaveOut, but a project needs all its sites; remove it")
        return
    if lacks_sites(spec) or any(group.replicas is None and not group.external for group in spec.client_groups):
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
        yield Problem(_PATH, f"is LeaveOut, but {cause}; {remedy}")
