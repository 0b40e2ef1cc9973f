"""The count of each slot's failed pods, where it differs from what their ordinals say.

Every replacement raises the ordinal, so without a tally a pod's ordinal is the number of failures before it. A tally
corrects that for pods that the cluster has ended, and for failures that good rounds have made up for. Slots with equal
tallies share one entry of the status.

A slot is a role and an index, such as client 3, and the ordinal is the last number in its pod's name. The decision
compares the count with ``backoffLimit``.
"""

from collections.abc import Mapping
from dataclasses import dataclass, fields
from datetime import datetime
from typing import Final

from fedjob_operator._api.status import FederatedJobStatus, PodTally
from fedjob_operator._core.state.clients import PodSlot
from fedjob_operator._core.state.observed import PodPhase, PodRole, PodView
from fedjob_protocol._codes.reasons import Reason


@dataclass(frozen=True, slots=True, kw_only=True)
class Tally:
    """The tally of one slot; `PodTally` describes the fields."""

    ordinal: int = 0
    failures: int = 0
    disruptions: int = 0
    disrupted_at: datetime | None = None
    disrupted_pod: str | None = None
    is_unused: bool = False

    def failures_before(self, ordinal: int, first: int) -> int:
        """Return the failures among the pods below an ordinal, if those below ``first`` do not count."""
        if first >= self.ordinal:
            return max(ordinal - first, 0)
        return self.failures + max(ordinal - self.ordinal, 0)

    def failures_with(self, pod: PodView, first: int) -> int:
        """Return the failures up to and including a pod."""
        return self.failures_before(pod.ordinal + has_failed(pod), first)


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
        tally = Tally(**{name: value for name in _FIELDS if (value := getattr(entry, name))})
        tallies |= {(PodRole(entry.role), index): tally for index in entry.indices}
    return tallies


def tally_entries(tallies: Mapping[PodSlot, Tally]) -> tuple[PodTally, ...] | None:
    """Return the entries of a status with these tallies."""
    alike: dict[tuple[PodRole, Tally], list[int]] = {}
    for (role, index), tally in sorted(tallies.items()):
        alike.setdefault((role, tally), []).append(index)
    entries = (
        PodTally.model_validate(
            {"role": role.value, "indices": tuple(indices), **{name: getattr(tally, name) or None for name in _FIELDS}},
            by_name=True,
        )
        for (role, tally), indices in alike.items()
    )
    return tuple(entries) or None
