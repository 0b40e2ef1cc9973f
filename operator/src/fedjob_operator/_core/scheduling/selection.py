"""Select the participants of a round.

Given the same available clients, participants and seeds do not depend on the process or the attempt, so the same
manifest gives the same model whatever crashed.
"""

from collections.abc import Iterable
from functools import lru_cache
from hashlib import sha256
from heapq import nsmallest

from fedjob_operator._api.resolve import clients_per_round, over_select, traits
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_operator._core.state.context import Context
from fedjob_protocol._numerics.seeds import continued_seed


def select(*, seed: int, round_number: int, resample: int, candidates: Iterable[int], count: int) -> tuple[int, ...]:
    """Return the participants of a round in ascending order: the first by SHA-256 of (seed, round, resample, index).

    Removing a candidate does not change the order of the others, so the next in rank replaces a lost client.

    Args:
        seed: The `job_seed`.
        round_number: The round.
        resample: Number of earlier selections for this round.
        candidates: Client indices that are not lost.
        count: Number of participants; all candidates are selected if there are fewer.
    """
    return _first_by_hash(f"select/{seed}/{round_number}/{resample}/".encode(), tuple(candidates), count)


@lru_cache(maxsize=8)  # the next round's participants are needed in every pass of a round
def _first_by_hash(prefix: bytes, candidates: tuple[int, ...], count: int) -> tuple[int, ...]:
    if count >= len(candidates):
        return tuple(sorted(candidates))
    prefix_hasher = sha256(prefix)
    ranks = []
    for digits in _digits(candidates):
        hasher = prefix_hasher.copy()  # a copy is cheaper than a new one
        hasher.update(digits)
        ranks.append(hasher.digest())
    lowest = nsmallest(count, zip(ranks, candidates, strict=True))
    return tuple(sorted(index for _rank, index in lowest))


@lru_cache(maxsize=8)
def _digits(candidates: tuple[int, ...]) -> list[bytes]:
    return [b"%d" % index for index in candidates]


def draw(context: Context, *, round_number: int, resample: int) -> tuple[int, ...]:
    """Return the participants of a round; for round 0 one ready client, which creates the initial model."""
    spec = context.spec
    pods = context.pods
    count = clients_per_round(spec) + over_select(spec)
    excluded = pods.lost | pods.disconnected | pods.joining | pods.left_out
    # If no other client can take its place, a silent one stays a participant, so the record says why it is missing.
    if pods.left_out and round_number > 0 and count >= len(pods.wanted) and not traits(spec).has_queries:
        excluded -= pods.left_out
    candidates = [index for index in pods.wanted if index not in excluded] if excluded else pods.wanted
    if round_number == 0:
        # Only clients with a pod can load an initial model from a volume or another job. So external clients, which
        # have a relay, come last.
        ready = sorted(pods.ready, key=lambda index: (pods.clients[index].relay is not None, index))
        choices = ready or candidates
        return tuple(choices[:1])
    if direction := context.seen.direction:  # a Flower ServerApp chooses the participants
        current = context.status.current_round
        return current.selected if current and current.number == round_number else direction.participants
    seed = job_seed(context.job)
    return select(seed=seed, round_number=round_number, resample=resample, candidates=candidates, count=count)


def job_seed(job: FederatedJob) -> int:
    """Return the seed of selections and trainings. Partition and held-out rows always follow ``spec.seed``."""
    digest = job.status.initial_digest
    return continued_seed(seed=job.spec.seed, digest=digest) if digest else job.spec.seed
