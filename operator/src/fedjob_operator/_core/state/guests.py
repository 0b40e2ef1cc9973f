"""Look up where the participants of a round train."""

from collections.abc import Iterable

from fedjob_operator._api.status_rounds import CurrentRound
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_operator._core.state.clients import pod_index


def guest_workers(current: CurrentRound | None) -> dict[int, int]:
    """Return the worker of each guest."""
    dealt = current.guests if current else None
    return {client: guests.worker for guests in dealt or () for client in guests.clients}


def training_pods(job: FederatedJob, current: CurrentRound | None, clients: Iterable[int]) -> dict[int, int]:
    """Return the index of the pod that trains each of some participants."""
    workers = guest_workers(current)
    return {index: workers[index] if index in workers else pod_index(job, index) for index in clients}


def revision(current: CurrentRound) -> int:
    """Return a number that changes with the deal, since the workers then need their tasks again."""
    return hash(tuple((guests.worker, guests.clients) for guests in current.guests)) if current.guests else 0
