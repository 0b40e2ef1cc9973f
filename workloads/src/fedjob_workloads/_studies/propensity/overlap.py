"""Count each arm's rows in tenths of the propensity to show how the arms overlap.

No small count leaves a site. It moves one into the next interval towards the arm's median, until each interval has no
patient or enough. With a ``min_cell`` of 5, the counts 2, 30, 9, 4, 1 become 0, 32, 9, 5, 0. The histograms of two
similar models can still differ by one patient, so each site must have consented to that.
"""

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any, Final

import numpy as np
from typing_extensions import override

from fedjob_protocol._numerics.patients import count_patients, patients_of
from fedjob_workloads._studies.consent import sent
from fedjob_workloads._studies.consent.rules import FOR_SCORE_GROUPS
from fedjob_workloads._studies.consent.sum_kinds import StudySum
from fedjob_workloads._studies.design.model_frame import Frame
from fedjob_workloads._studies.propensity.weights import PropensityWeights
from fedjob_workloads._studies.rounds.task import DONE, Memory, Task

OVERLAP: Final = "overlap"
BINS: Final = 10
NO_HISTOGRAM: Final = f"there is no histogram of the propensity scores, which needs {FOR_SCORE_GROUPS}"


@dataclass(frozen=True)
class Overlap(Task):
    """The task that leaves the ``counts`` as ``(arms, bins)``, and whether any site has ``moved`` some."""

    weights: PropensityWeights

    @override
    def ask(self, memory: Memory) -> Mapping[str, StudySum]:
        return {
            "counts": sent.overlap.sum(
                (2, BINS), about="by arm: the rows in each tenth of the probability of treatment"
            ),
            "moved": sent.overlap.sum(about="whether a small count was added to a neighbouring one"),
        }

    @override
    def contribute(self, memory: Memory, frame: Frame) -> Mapping[str, Any]:
        least = frame.consent.least_patients
        site = self.weights.rows(frame)
        tenths = np.round(site.propensities * BINS, 8)  # a share of exactly one half must not depend on its last bit
        bins = np.minimum(tenths.astype(np.int64), BINS - 1)
        arms = (~site.is_treated, site.is_treated)
        counts = np.stack([safe_counts(bins[arm], patients_of(frame.patients, arm), least) for arm in arms])
        exact = np.stack([np.bincount(bins[arm], minlength=BINS) for arm in arms])
        return {"counts": counts, "moved": float((counts != exact).any())}

    @override
    def update(self, memory: Memory, totals: Memory) -> Memory:
        return {DONE: 1, "counts": totals["counts"], "moved": np.sign(totals["moved"])}


def safe_counts(bins: Any, patients: Any, least: int) -> Any:
    """Return the rows in each bin, after moving those of small ones. With too few patients in all, return zeros."""
    bins = bins.copy()
    middle = int(np.median(bins)) if len(bins) else 0
    for position in (*range(middle), *range(BINS - 1, middle, -1)):
        if count_patients(bins == position, patients) < least:
            bins[bins == position] += 1 if position < middle else -1
    is_in_middle = bins == middle
    if count_patients(is_in_middle, patients) < least:
        others = np.unique(bins[~is_in_middle])
        if not len(others):
            return np.zeros(BINS, dtype=np.int64)
        bins[is_in_middle] = others[np.abs(others - middle).argmin()]
    return np.bincount(bins, minlength=BINS)
