"""Count the failed pods of each slot, which the decision compares with ``backoffLimit``.

A slot is a role and an index, such as client 3. Its pods are numbered from 0 by their ordinal, the last number in their
names. Every replacement raises the ordinal, so by default a pod's ordinal is the number of failures before it.

A tally corrects that for pods that the cluster has ended, and for failures that good rounds have made up for. If pod 0
has crashed and pod 1 was evicted, the tally says that there is 1 failure below the ordinal 2. Slots with equal tallies
share one entry of the status.
"""

from collections.abc import Mapping
from dataclasses import dataclass, fields
from datetime import datetime
from typing import Final

from fedjob_operator._api.status import FederatedJobStatus
from fedjob_operator._api.status_pods import PodTally
from fedjob_operator._core.state.clients import PodSlot
from fedjob_operator._core.state.observed import PodPhase, PodRole, PodView
from fedjob_protocol._codes.reasons import Reason


@dataclass(frozen=True, slots=True, kw_only=True)
class Tally:
    """The tally of one slot."""

    ordinal: int = 0
    """Lowest ordinal that the tally does not cover."""
    failures: int = 0
    """Number of pods below that ordinal that count as failed."""
    disruptions: int = 0
    """Number of pods in a row that the cluster has ended."""
    disrupted_at: datetime | None = None
    disrupted_pod: str | None = None
    is_unused: bool = False
    """True if nodes have refused all covered pods, so that the program has never run."""

    def failures_before(self, ordinal: int, first: int) -> int:
        """Return the failures among the pods below an ordinal, if those below ``first`` do not count."""
        if first >= self.ordinal:  # none of the covered pods counts
            return max(ordinal - first, 0)
        return self.failures + max(ordinal - self.ordinal, 0)

    def failures_with(self, pod: PodView, first: int) -> int:
        """Return the failures up to and including a pod."""
        end = pod.ordinal + 1 if has_failed(pod) else pod.ordinal
        return self.failures_before(end, first)


NO_TALLY: Final = Tally()
_FIELDS: Final = tuple(field.name for field in fields(Tally))


def is_excused(pod: PodView) -> bool:
    """Return whether a pod has exited because of the cluster or its node, which may also lack a usable GPU."""
    end = pod.exit if pod.phase is PodPhase.EXITED else None
    return end is not None and (end.is_disruption or end.reason is Reason.GPU_UNAVAILABLE)


def has_failed(pod: PodView) -> bool:
    """Return whether a pod has exited in a way that counts towards ``backoffLimit``."""
    return pod.phase is PodPhase.EXITED and not is_excused(pod)


def read_tallies(status: FederatedJobStatus) -> dict[PodSlot, Tally]:
    """Return the tallies in a status."""
    tallies: dict[PodSlot, Tally] = {}
    for entry in status.pod_tallies or ():
        values = {name: getattr(entry, name) for name in _FIELDS}
        tally = Tally(**{name: value for name, value in values.items() if value})  # unset fields get their defaults
        tallies |= {(PodRole(entry.role), index): tally for index in entry.indices}
    return tallies


def tally_entries(tallies: Mapping[PodSlot, Tally]) -> tuple[PodTally, ...] | None:
    """Return the entries of a status with these tallies."""
    alike: dict[tuple[PodRole, Tally], list[int]] = {}
    for (role, index), tally in sorted(tallies.items()):
        alike.setdefault((role, tally), []).append(index)
    entries = []
    for (role, tally), indices in alike.items():
        values = {name: getattr(tally, name) or None for name in _FIELDS}  # the status leaves out 0 and false
        entries.append(PodTally.model_validate({"role": role.value, "indices": tuple(indices), **values}, by_name=True))
    return tuple(entries) or None
