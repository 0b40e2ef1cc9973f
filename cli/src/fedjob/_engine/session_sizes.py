"""Derive the numbers of clients in the training sessions of ``fedjob server`` from its manifest and options."""

from dataclasses import dataclass

from fedjob_operator._api import resolve
from fedjob_operator._api.spec import FederatedJobSpec


@dataclass(frozen=True, slots=True, kw_only=True)
class SessionSizes:
    """Lower limits; a session has more places if more clients are registered."""

    places: int
    min_clients: int
    """Clients that have to be there for a session to start."""
    min_reports: int
    """Updates that a round needs."""


def session_sizes(spec: FederatedJobSpec, *, places: int, min_clients: int | None) -> SessionSizes:
    """Return the sizes for a spec with one group; ``min_clients`` replaces the defaults and ``spec.minClients``."""
    group = spec.client_groups[0]
    if group.external:
        stated_places = resolve.group_size(group)
        default_count = resolve.clients_per_round(spec)
    else:  # the group's replicas describe pods, which a server does not start
        stated_places = 1
        default_count = spec.min_clients or 1

    min_reports = max(spec.round_policy.min_reports or 0, min_clients or 0)
    if not min_reports:
        min_reports = default_count
    to_start = min_clients or spec.min_clients
    if not to_start:
        to_start = max(default_count, min_reports)
    return SessionSizes(
        places=max(places, stated_places, to_start, min_reports), min_clients=to_start, min_reports=min_reports
    )
