"""The section of a study's results that estimates propensity weights, and tells whether they can be trusted.

The regression waits for the weights. Beside its first step, the sites then send the sums for *balance*, the likeness of
the weighted arms, and for *overlap*, the range of propensities that both arms have. An arm's *effective size* is the
number of unweighted rows that would give a mean of the same precision.
"""

from collections.abc import Iterator, Mapping
from functools import cached_property
from typing import Any, Final

from typing_extensions import override

from fedjob_protocol._codes.errors import shortened
from fedjob_protocol.algorithms import AlgorithmError
from fedjob_workloads._studies.design.model_matrix import Factor
from fedjob_workloads._studies.propensity.balance import BALANCE, IMBALANCED, Balance
from fedjob_workloads._studies.propensity.log_odds import FAR_APART, VARIANCE, log_odds
from fedjob_workloads._studies.propensity.overlap import NO_HISTOGRAM, OVERLAP, Overlap
from fedjob_workloads._studies.propensity.treatment import TREATMENT
from fedjob_workloads._studies.propensity.weights import PropensityWeights, weights_of
from fedjob_workloads._studies.rounds.task import Task
from fedjob_workloads._studies.rounds.view import Section
from fedjob_workloads._studies.schemas.propensity import (
    CovariateBalance,
    LogOdds,
    Propensity,
    TreatmentCoefficient,
    WeightedArm,
)
from fedjob_workloads._studies.schemas.result import term_name

SMALL_SIZE: Final = 30
"""The effective size below which a sandwich is too small, as it is with so few clusters."""
SMALL_SHARE: Final = 0.25
"""The effective share of an arm's rows at which the error of its mean has doubled."""
LEAST_REPRESENTED: Final = 0.9
"""The share of the estimand's patients that the weights of each arm should add up to."""
_NARROW_DOWN: Final = "use the estimand ATO, or a subset of the patients who could get either arm"


class PropensitySection(Section):
    """Fills `Propensity` if the study has that parameter."""

    @cached_property
    def _weights(self) -> PropensityWeights | None:
        return weights_of(self.view)

    @override
    def tasks(self) -> Mapping[str, Task]:
        weights = self._weights
        if weights is None:
            return {}
        if not weights.is_ready:
            return weights.tasks()
        if self.view.is_done(BALANCE) and self._lacks_counterparts and (terms := weights.treatment.separated_terms):
            problem = f"there is no overlap for many patients, whose arm follows from {shortened(terms, 4)}"
            raise AlgorithmError(f"{problem}; {_NARROW_DOWN}")
        tasks: dict[str, Task] = {BALANCE: Balance(weights)}
        if self.view.has_score_groups:
            tasks[OVERLAP] = Overlap(weights)
        return tasks

    @override
    def results(self) -> Mapping[str, Any]:
        if self._weights is None:
            return {}
        treatment = self._weights.treatment
        coefficients = tuple(
            TreatmentCoefficient(parts=column.parts, effect=treatment.estimates.effect(position))
            for position, column in enumerate(treatment.design.columns)
        )
        propensity = Propensity(
            treatment=Factor(treatment.formula.outcome).part,
            arms=(self._arm(0), self._arm(1)),
            coefficients=coefficients,
            balance=self._balance,
            log_odds=self._log_odds,
            has_moved_counts=bool(self.view.memory(OVERLAP).get("moved")),
        )
        return {"propensity": propensity}

    @override
    def warnings(self) -> Iterator[str]:
        if self._weights is None:
            return
        treatment = self._weights.treatment
        if terms := treatment.separated_terms:
            problem = f"some values of {shortened(terms, 4)} occur in only one arm"
            yield f"{problem}, so the estimate says nothing about those patients; join rare levels, or use a subset"
        if self._lacks_counterparts:
            problem = f"the weights of an arm stand for less than {LEAST_REPRESENTED:.0%} of the estimand's patients"
            yield f"the overlap is poor: {problem}; {_NARROW_DOWN}"
        if self._log_odds and self._log_odds.difference > FAR_APART and self.view.parameters.estimand != "ATO":
            problem = f"the arms' mean log odds of treatment are more than {FAR_APART} standard deviations apart"
            yield f"the overlap is poor: {problem}; {_NARROW_DOWN}"
        if names := [term_name(each.parts) for each in self._balance if abs(each.difference_after or 0) > IMBALANCED]:
            problem = f"the weighted arms differ by more than {IMBALANCED} standard deviations in {shortened(names, 6)}"
            yield f"{problem}, so confounding remains; add splines or interactions to propensity, or use ATO"
        by = self.view.selection.by
        if self.view.formula.time and by and by.columns != treatment.formula.outcome.columns:
            problem = f"the weights balance the arms of {treatment.name}, so curves by {by.text} remain confounded"
            yield f"{problem}; set by to the treatment"
        yield from self._size_warnings()

    @override
    def notes(self) -> Iterator[str]:
        if self._weights is None:
            return
        if not self.view.has_score_groups:
            yield NO_HISTOGRAM
        treatment = self._weights.treatment.formula.outcome
        interacting = (variable for term in self.view.formula.terms if len(term) > 1 for variable in term)
        if any(variable.columns == treatment.columns for variable in interacting):
            yield "the balance is that of all rows; to weight and check a subgroup by itself, add a model with a subset"
        if self.view.formula.time:
            reason = "both would take a weight for a number of patients"
            if not self.view.parameters.periods:
                reason += "; periods shows whether the hazard ratio changes"
            yield f"with weights, there is no log-rank test and no test of proportional hazards: {reason}"

    def _size_warnings(self) -> Iterator[str]:
        arms = {"untreated": self._arm(0), "treated": self._arm(1)}
        smaller_rows = min(arm.rows for arm in arms.values())
        for name, arm in arms.items():
            subject = f"the effective size of the {name} arm"
            if arm.effective_size < SMALL_SIZE:
                yield f"{subject} is below {SMALL_SIZE}, so the intervals are likely too narrow"
            # A large pool of controls may shrink to the size of the treated arm without harm.
            if arm.effective_size < min(SMALL_SHARE * arm.rows, smaller_rows):
                remedy = "check the terms of propensity" if self.view.parameters.estimand == "ATO" else _NARROW_DOWN
                yield f"the overlap is poor: {subject} is below {SMALL_SHARE:.0%} of its rows; {remedy}"

    @property
    def _lacks_counterparts(self) -> bool:
        """True if an arm's weights fall short of the patients whom it should stand for. Those of ATO never do."""
        (untreated, treated), total_weights, _ = self.view.memory(BALANCE)["sizes"]
        represented = {"ATE": untreated + treated, "ATT": treated, "ATO": 0}[self.view.parameters.estimand]
        return bool(total_weights.min() < LEAST_REPRESENTED * represented)

    @cached_property
    def _balance(self) -> tuple[CovariateBalance, ...]:
        assert self._weights is not None
        return tuple(Balance(self._weights).covariates(self.view.memory(BALANCE)))

    @cached_property
    def _log_odds(self) -> LogOdds | None:
        assert self._weights is not None
        if self._weights.treatment.separated_terms:
            return None
        sums = self.view.memory(BALANCE)
        rows, _, _ = sums["sizes"]
        return log_odds(rows, Balance(self._weights).mean_log_odds(sums), float(self.view.memory(TREATMENT)[VARIANCE]))

    def _arm(self, position: int) -> WeightedArm:
        assert self._weights is not None
        rows, total, squares = self.view.memory(BALANCE)["sizes"][:, position]
        counts = self.view.memory(OVERLAP)["counts"][position] if self.view.is_done(OVERLAP) else ()
        return WeightedArm(
            level=self._weights.treatment.arms.levels[position],
            rows=int(rows),
            total_weight=total,
            effective_size=total**2 / squares,
            histogram=tuple(map(int, counts)),
        )
