"""Pick the job that the others give way to.

Of the jobs that lack GPUs, it is the first for which the suitable GPUs of the others may be enough: a higher priority
before a lower one, a started job before a waiting one, and an older before a younger. A job that can train is never
asked for anything. Nor is one of a higher priority, whose pods would preempt the receiver's to get their GPUs back.
"""

from collections import Counter
from collections.abc import Collection
from dataclasses import dataclass, replace
from functools import cache, partial

from fedjob_operator._core.state.contention import Contender, Demand, Offer, Shortage
from fedjob_operator._core.state.placement import Placement


@dataclass(frozen=True, slots=True, kw_only=True)
class _Pool:
    """The groups of all jobs that are alike to the rule, so that it need not compare each job with each other."""

    namespace: str
    priority: int
    placement: Placement
    is_settled: bool
    has_waiting_pods: bool


@dataclass(frozen=True, slots=True, kw_only=True)
class _Supply:
    """The spare GPUs that suit a demand, including those of the job that has it."""

    settled: int
    unsettled: int
    is_overtaken: bool
    """True if the scheduler would give them to waiting pods of a higher priority."""


def demand_of(shortage: Shortage, namespace: str) -> Demand:
    """Return the GPUs that would help a job. Under a quota, those on any node do."""
    placements = [group.placement for group in shortage.groups if group.waiting]
    if shortage.is_quota:
        anywhere = frozenset(Placement(resources=placement.resources) for placement in placements)
        return Demand(placements=anywhere, priority=shortage.priority, namespace=namespace)
    return Demand(placements=frozenset(placements), priority=shortage.priority)


def first_offer(contenders: Collection[Contender]) -> Offer | None:
    """Return the job that the others give way to; ``None`` if that would help none, or is too early to say."""
    supply_for = cache(partial(_supply, _pools(contenders)))

    def offered(job: Contender, shortage: Shortage, *, is_final: bool) -> int:
        """Return the GPUs of the others that suit a job; with ``is_final``, only those of settled shortages."""
        demand = demand_of(shortage, job.namespace)
        supply = supply_for(demand)
        own = sum(group.spare for group in shortage.groups if demand.competes_with(group.placement))
        return 0 if supply.is_overtaken else supply.settled + (0 if is_final else supply.unsettled) - own

    def may_suffice(job: Contender, shortage: Shortage, *, is_final: bool) -> bool:
        """Return whether a trial is worth it. Free GPUs are unknown, but each missing pod lacks at least one."""
        gpus = offered(job, shortage, is_final=is_final)
        if shortage.missing is None or gpus < shortage.missing or shortage.held + gpus <= job.tried_gpus:
            return False
        helped_pods = 0
        for group in shortage.groups:
            others = (replace(other, waiting=0) for other in shortage.groups if other is not group)
            alone = replace(shortage, groups=(group, *others))
            helped_pods += min(group.waiting, offered(job, alone, is_final=is_final))
        return helped_pods >= shortage.missing

    running = min((job for job in contenders if job.trial), key=lambda job: job.rank, default=None)
    for job in sorted(contenders, key=lambda job: job.rank):
        if job.trial:
            return job.trial
        shortage = job.shortage
        if shortage is None or not may_suffice(job, shortage, is_final=False):
            continue
        if job.is_settled and may_suffice(job, shortage, is_final=True):
            gpus = shortage.held + offered(job, shortage, is_final=True)
            return Offer(receiver=job.uid, gpus=gpus, demand=demand_of(shortage, job.namespace))
        return running.trial if running else None  # no later job may get ahead of this one meanwhile
    return None


def _pools(contenders: Collection[Contender]) -> Counter[_Pool]:
    """Return the spare GPUs of each pool."""
    spare = Counter[_Pool]()
    for job in contenders:
        if job.shortage is None:
            continue
        for group in job.shortage.groups:
            pool = _Pool(
                namespace=job.namespace,
                priority=job.shortage.priority,
                placement=group.placement,
                is_settled=job.is_settled,
                has_waiting_pods=group.waiting > 0 and not job.shortage.is_quota,
            )
            spare[pool] += group.spare
    return spare


def _supply(pools: Counter[_Pool], demand: Demand) -> _Supply:
    in_reach = (pool for pool in pools if demand.namespace in (None, pool.namespace))
    competing = [pool for pool in in_reach if demand.competes_with(pool.placement)]
    giving = [pool for pool in competing if pool.priority <= demand.priority]
    return _Supply(
        settled=sum(pools[pool] for pool in giving if pool.is_settled),
        unsettled=sum(pools[pool] for pool in giving if not pool.is_settled),
        is_overtaken=any(pool.has_waiting_pods for pool in competing if pool.priority > demand.priority),
    )
