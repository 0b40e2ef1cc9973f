"""Propose each group's ``training`` from its measured times, so that all groups need equally long for a round.

The round log has the seconds for which each client has trained, without transfers. That holds also for the clients of
a host, and under secure aggregation. The slowest group keeps its values, and the others get more steps or epochs.
"""

import math
from collections.abc import Sequence
from dataclasses import dataclass
from statistics import fmean, median
from typing import Final

from fedjob._errors import FedjobError
from fedjob._results.source import Source, passive
from fedjob_operator._api.resolve import group_size, has_on_demand_pods, is_secure, training_of
from fedjob_operator._api.spec import ClientGroup, FederatedJobSpec
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_operator._core.state.clients import clients_per_pod, groups_of, has_external
from fedjob_operator._validation.training import why_no_steps, why_no_training
from fedjob_protocol._policy.sum_rules import UNEQUAL_TRAINING
from fedjob_protocol.aggregator_api import Contribution, RoundRecord

MEASURED_ROUNDS: Final = 5
MIN_ROUNDS: Final = 2
"""Fewest rounds in which each group has trained. Round 1 does not count, since trainers warm up in it."""
MIN_SECONDS: Final = 1.0
"""Shorter trainings are not worth a change, and their times are mostly noise."""
MIN_GAIN: Final = 1.2
"""Least factor by which the steps in a round have to grow, as a mean over the pods."""
MAX_FACTOR: Final = 8
"""The largest ratio of steps that ``python -m bench unequal-steps`` compares."""
TOLERANCE: Final = 1.05
"""A group may become this much slower than the slowest, so that a factor of 1.98 still doubles one epoch."""
MAX_AMOUNT: Final = 1_000_000


@dataclass(frozen=True, slots=True, kw_only=True)
class Pace:
    """The time that a group has needed for a round, with its steps or epochs."""

    group: ClientGroup
    field: str
    """``localSteps`` or ``epochs``."""
    amount: int
    seconds: float

    def filling(self, seconds: float) -> int:
        """Return the amount for which the group would need about this long, and never less than the present one."""
        exact = self.amount * min(seconds / self.seconds, MAX_FACTOR)
        return max(self.amount, min(round(exact), math.floor(exact * TOLERANCE), MAX_AMOUNT))


@dataclass(frozen=True, slots=True, kw_only=True)
class Proposal:
    """New values for the groups that wait."""

    training: dict[str, dict[str, int]]
    """The whole field ``training`` of each group that changes, by the group's name."""
    seconds: dict[str, float]
    """The measured time of each group."""
    conditions: tuple[str, ...]

    def lines(self) -> list[str]:
        """Return the proposal as text, with a part of a manifest."""
        times = ", ".join(f"{name} {seconds:.1f} s" for name, seconds in self.seconds.items())
        lines = [
            f"the groups need unequal times to train a round: {times}",
            "to let the faster ones train instead of waiting, add these lines to their groups in a new job:",
            "  clientGroups:",
        ]
        for name, training in self.training.items():
            fields = ", ".join(f"{field}: {value}" for field, value in training.items())
            lines += [f"  - name: {name}", f"    training: {{{fields}}}"]
        return [*lines, *self.conditions]


def read_proposal(source: Source, job: FederatedJob) -> Proposal | None:
    """Return the proposal for a job from its last rounds, without starting an aggregator for them."""
    committed = job.status.rounds.committed
    if committed <= MIN_ROUNDS or not _can_use_values(job.spec):
        return None
    try:
        records = passive(source).rounds(job, max(committed + 1 - MEASURED_ROUNDS, 2), MEASURED_ROUNDS)
    except FedjobError:  # a finished job on a cluster has no aggregator
        return None
    return proposal(job, records)


def proposal(job: FederatedJob, records: Sequence[RoundRecord]) -> Proposal | None:
    """Return values that even out the groups' times; ``None`` if they would gain little, or the job cannot use them."""
    paces = _paces(job, records) if _can_use_values(job.spec) else []
    longest = max((pace.seconds for pace in paces), default=0.0)
    if longest < MIN_SECONDS:
        return None
    amounts = [(pace, pace.filling(longest)) for pace in paces]
    gain = fmean([amount / pace.amount for pace, amount in amounts], weights=[_pods(pace.group) for pace in paces])
    if gain < MIN_GAIN:
        return None
    changed = [(pace, amount) for pace, amount in amounts if amount != pace.amount]
    return Proposal(
        training={pace.group.name: _training(pace, amount) for pace, amount in changed},
        seconds={pace.group.name: pace.seconds for pace in paces},
        conditions=_conditions(job, [pace for pace, _ in changed]),
    )


def _can_use_values(spec: FederatedJobSpec) -> bool:
    """Return whether more training would cost a job's faster groups nothing but their waiting."""
    spends_budget = why_no_steps(spec) is not None  # each step costs epsilon
    frees_pods = has_on_demand_pods(spec)  # a client that has trained leaves its GPU to the next
    return len(spec.client_groups) > 1 and not (why_no_training(spec) or spends_budget or frees_pods)


def _paces(job: FederatedJob, records: Sequence[RoundRecord]) -> list[Pace]:
    """Return the pace of each group with clients; none if one of them is unknown, or would ignore new values."""
    paces = []
    for entry, group in groups_of(job):
        if not group_size(group):
            continue
        clients = range(entry.first, entry.first + entry.count)
        rounds = [
            updates
            for record in records
            if record.round > 1 and (updates := [item for item in record.contributors if item.client in clients])
        ]
        times = [seconds for updates in rounds if (seconds := _round_seconds(group, updates))]
        training = training_of(job.spec, group)
        is_ignored = any({"local_steps", "epochs"}.intersection(item.unread or ()) for each in rounds for item in each)
        if len(times) < MIN_ROUNDS or is_ignored:
            return []
        field = "localSteps" if training.local_steps else "epochs"
        paces.append(
            Pace(group=group, field=field, amount=training.local_steps or training.epochs, seconds=median(times))
        )
    return paces


def _round_seconds(group: ClientGroup, updates: Sequence[Contribution]) -> float:
    """Return the time until a group's last client has trained. The clients of a host train one after the other."""
    seconds = [update.train_seconds or 0.0 for update in updates]
    return max(*seconds, sum(seconds) / _pods(group))


def _pods(group: ClientGroup) -> int:
    return math.ceil(group_size(group) / clients_per_pod(group))


def _training(pace: Pace, amount: int) -> dict[str, int]:
    own = pace.group.training
    return {pace.field: amount} | ({"batchSize": own.batch_size} if own and own.batch_size else {})


def _conditions(job: FederatedJob, changed: Sequence[Pace]) -> tuple[str, ...]:
    """Return what the new job needs besides the values."""
    conditions = ["more steps give a client more pull, so compare the metrics if the clients' labels differ much"]
    if own := next((pace for pace in changed if pace.group.trainer), None):
        conditions.append(f"your trainer has to read config.{'epochs' if own.field == 'epochs' else 'local_steps'}")
    if is_secure(job.spec) and has_external(job):
        conditions.append(f"sites that require secure aggregation have to allow {UNEQUAL_TRAINING}")
    return tuple(conditions)
