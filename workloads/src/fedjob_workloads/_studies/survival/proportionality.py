"""The score test of each term's product with time, as R's ``cox.zph(transform = "identity")``.

Grambsch and Therneau, "Proportional Hazards Tests and Diagnostics Based on Weighted Residuals", Biometrika 81, 1994.
"""

from collections.abc import Collection, Mapping
from dataclasses import dataclass
from typing import Any, Final

import numpy as np
from typing_extensions import override

from fedjob_protocol._formula.terms import label
from fedjob_protocol._schemas.study_result import HypothesisTest
from fedjob_protocol.algorithms import Sum
from fedjob_workloads._studies.design.model_frame import Frame
from fedjob_workloads._studies.regression.fit import Derivatives
from fedjob_workloads._studies.regression.hypothesis_tests import chi_squared_test
from fedjob_workloads._studies.rounds.task import DONE, Memory, Task
from fedjob_workloads._studies.survival.likelihood import CoxLikelihood

GLOBAL: Final = "GLOBAL"
_SINGULAR: Final = 1e-11


@dataclass(frozen=True)
class Proportionality(Task):
    """Evaluates a likelihood that has a ``typical_time`` at the estimates."""

    likelihood: CoxLikelihood
    fit: Memory
    """The last memory of the `NewtonFit`."""

    @override
    def ask(self, memory: Memory) -> Mapping[str, Sum]:
        return self.likelihood.ask(self.fit["at"], memory)

    @override
    def contribute(self, memory: Memory, frame: Frame) -> Mapping[str, Any]:
        return self.likelihood.contribute(self.fit["at"], memory, frame)

    @override
    def update(self, memory: Memory, totals: Memory) -> Memory:
        derivatives = self.likelihood.combine(self.fit["at"], memory, totals)
        return {DONE: 1, **derivatives._asdict()} if isinstance(derivatives, Derivatives) else derivatives

    def tests(self, memory: Memory, without: Collection[int]) -> list[tuple[str, HypothesisTest | None]]:
        """Return the test of each term and of all, without some columns; ``None`` if the events do not allow it."""
        columns, information = self.likelihood.design.columns, memory["information"]
        kept = [at for at in range(len(columns)) if at not in without]
        by_term: dict[str, list[int]] = {label(column.term): [] for column in columns}
        for at in kept:
            by_term[label(columns[at].term)].append(at)
        plain, timed = slice(len(columns)), slice(len(columns), None)
        slopes = information[timed, plain] @ self.fit["covariance"]
        variance = information[timed, timed] - slopes @ information[plain, timed]
        score, sizes = memory["score"][timed] - slopes @ memory["score"][plain], np.diagonal(information)[timed]

        def test(name: str, at: list[int]) -> HypothesisTest | None:
            own = variance[np.ix_(at, at)]
            if not at or np.linalg.eigvalsh(own)[0] <= _SINGULAR * sizes[at].max():
                return None
            return chi_squared_test(name, "Score", float(score[at] @ np.linalg.solve(own, score[at])), len(at))

        return [(name, test(name, at)) for name, at in (*by_term.items(), (GLOBAL, kept))]
