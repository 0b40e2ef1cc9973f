"""Derive the numbers of clients in the training sessions of ``fedjob server`` from its manifest and options.

A *place* is a client index that a registered client can take.
"""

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
    group = spec.client_groups[0]
    policy = spec.round_policy
    slots = resolve.group_size(group) if group.external else 1
    usual = resolve.clients_per_round(spec) if group.external else spec.min_clients or 1
    reports = max(policy.min_reports or 0, min_clients or 0) or usual
    least = min_clients or spec.min_clients or max(usual, reports)
    return SessionSizes(places=max(places, slots, least, reports), min_clients=least, min_reports=reports)
