"""Test whether a fitted Cox model's hazard ratios are constant over time, as R's ``cox.zph(transform = "identity")``.

Each of the p columns gets a twin, its product with time. The sites evaluate this model once, at the fitted coefficients
and 0 for the twins, which gives a score of ``(2p,)`` and an information of ``(2p, 2p)``. A large score of a twin means
that the effect changes (Grambsch and Therneau, Biometrika 81, 1994).

Its variance excludes what the fitted coefficients explain. With the score [0, 6] and the information [[4, 2], [2, 10]],
the variance is 10 - 2² / 4 = 9, and chi-squared is 6² / 9 = 4.
"""

from collections.abc import Collection, Mapping
from dataclasses import dataclass
from typing import Any, Final

import numpy as np
from typing_extensions import override

from fedjob_protocol._tables.fit import HypothesisTest
from fedjob_workloads._studies.consent.sum_kinds import StudySum
from fedjob_workloads._studies.design.model_frame import Frame
from fedjob_workloads._studies.regression.hypothesis_tests import chi_squared_test
from fedjob_workloads._studies.rounds.task import DONE, Memory, Task
from fedjob_workloads._studies.survival.likelihood import CoxLikelihood
from fedjob_workloads._tables.formula.terms import label
from fedjob_workloads._tables.newton.steps import Derivatives

GLOBAL: Final = "GLOBAL"
"""R's name for the test of all terms together."""
_SINGULAR: Final = 1e-11
"""The share of a twin's variance below which the rest is rounding, as when all events are at one time."""


@dataclass(frozen=True)
class Proportionality(Task):
    """The task that evaluates the likelihood with the twins, which it has if its ``typical_time`` is set."""

    likelihood: CoxLikelihood
    fit: Memory
    """The last memory of the main fit, with its parameters ``at`` and their ``covariance``."""

    @override
    def ask(self, memory: Memory) -> Mapping[str, StudySum]:
        return self.likelihood.ask(self.fit["at"], memory)

    @override
    def contribute(self, memory: Memory, frame: Frame) -> Mapping[str, Any]:
        return self.likelihood.contribute(self.fit["at"], memory, frame)

    @override
    def update(self, memory: Memory, totals: Memory) -> Memory:
        derivatives = self.likelihood.combine(self.fit["at"], memory, totals)
        if not isinstance(derivatives, Derivatives):  # the likelihood needs another round, with this as its memory
            return derivatives
        return {DONE: 1, **derivatives._asdict()}

    def tests(self, memory: Memory, without: Collection[int]) -> list[tuple[str, HypothesisTest | None]]:
        """Return the name and the test of each term, and last of all terms; ``None`` if the events allow no test.

        ``without`` has the positions of the columns that are left out, since they have no estimate.
        """
        columns = self.likelihood.design.columns
        tested = [position for position in range(len(columns)) if position not in without]
        by_term: dict[str, list[int]] = {label(column.term): [] for column in columns}
        for position in tested:
            by_term[label(columns[position].term)].append(position)

        plain = slice(len(columns))
        twins = slice(len(columns), None)
        information = memory["information"]
        # Regress the twins' scores on those of the plain columns, and keep what is left.
        slopes = information[twins, plain] @ self.fit["covariance"]
        score = memory["score"][twins] - slopes @ memory["score"][plain]
        variance = information[twins, twins] - slopes @ information[plain, twins]
        unadjusted_variances = np.diagonal(information)[twins]

        def test(name: str, positions: list[int]) -> HypothesisTest | None:
            if not positions:
                return None
            term_variance = variance[np.ix_(positions, positions)]
            smallest_eigenvalue = np.linalg.eigvalsh(term_variance)[0]
            if smallest_eigenvalue <= _SINGULAR * unadjusted_variances[positions].max():
                return None
            statistic = float(score[positions] @ np.linalg.solve(term_variance, score[positions]))
            return chi_squared_test(name, "Score", statistic, degrees=len(positions))

        return [(name, test(name, positions)) for name, positions in (*by_term.items(), (GLOBAL, tested))]
