"""The numbers of clients in a server's sessions, from its manifest and its options."""

from dataclasses import dataclass

from fedjob_operator._api import resolve
from fedjob_operator._api.spec import FederatedJobSpec


@dataclass(frozen=True, slots=True, kw_only=True)
class SessionSizes:
    """Lower limits; a session has more places if more clients are registered."""

    places: int
    min_clients: int
    min_reports: int


def session_sizes(spec: FederatedJobSpec, *, places: int, min_clients: int | None) -> SessionSizes:
    """Return the sizes for a spec with one group; ``min_clients`` replaces the defaults and ``spec.minClients``."""
    group, policy = spec.client_groups[0], spec.round_policy
    slots = resolve.group_size(group) if group.external else 1
    usual = resolve.clients_per_round(spec) if group.external else spec.min_clients or 1
    reports = max(policy.min_reports or 0, min_clients or 0) or usual
    least = min_clients or spec.min_clients or max(usual, reports)
    return SessionSizes(places=max(places, slots, least, reports), min_clients=least, min_reports=reports)
