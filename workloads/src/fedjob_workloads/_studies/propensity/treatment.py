"""The logistic model of the treatment, such as ``treat ~ age + sex``, on the same rows as the outcome's model.

As in R's ``glm``, the second of the treatment's two levels counts as treated. The arms *overlap* where patients with
the same values are found in both. If a term predicts the arm of some rows with certainty, it is *separated*.
"""

from collections.abc import Mapping
from dataclasses import dataclass
from functools import cached_property
from typing import Final

import numpy as np

from fedjob_protocol._codes.errors import shortened
from fedjob_protocol._tables.keys import value_key
from fedjob_protocol.algorithms import AlgorithmError
from fedjob_workloads._studies.design.evaluation import evaluate
from fedjob_workloads._studies.design.model_matrix import Column, Design, coded_columns
from fedjob_workloads._studies.design.outcome import Outcome
from fedjob_workloads._studies.design.values import Values
from fedjob_workloads._studies.propensity.log_odds import TreatmentFit
from fedjob_workloads._studies.regression.fit import NOT_CONVERGED, Estimates, NewtonFit
from fedjob_workloads._studies.regression.glm import GlmLikelihood
from fedjob_workloads._studies.rounds.standardisation import Standardisation
from fedjob_workloads._studies.rounds.task import Task
from fedjob_workloads._studies.rounds.view import View
from fedjob_workloads._studies.schemas.effects import containing, follows_from
from fedjob_workloads._tables.formula.terms import Formula, label
from fedjob_workloads._tables.formula.tree import FormulaError, Node
from fedjob_workloads._tables.newton.reasons import SEPARATED

TREATMENT_DESIGN: Final = "propensity-design"
TREATMENT: Final = "propensity"
_LEAST_DEVIANCE: Final = 1.0
"""Any row that the model puts into the wrong arm adds at least 2 log 2, or 1.39, to the deviance."""


@dataclass(frozen=True)
class TreatmentModel:
    """The columns, the tasks and the estimates of the treatment's model."""

    view: View
    formula: Formula

    @property
    def name(self) -> str:
        """The name of the treatment's column."""
        return label((self.formula.outcome,))

    @cached_property
    def arms(self) -> Outcome:
        """The treatment as an outcome, with the untreated level first. Raises `FormulaError` without two levels."""
        levels = self.view.levels(self.formula.outcome)
        if len(levels) < 2:
            raise FormulaError(f"there is no overlap: all rows are in one arm of {self.name}; check the subset")
        if len(levels) > 2:
            problem = f"propensity weights compare two arms, but {self.name} has the values {shortened(levels, 8)}"
            raise FormulaError(f"{problem}; choose two with a subset, or join some in a derived column")
        return Outcome(self.formula.outcome, "logistic", levels, events=levels[1:])

    @cached_property
    def standardisation(self) -> Standardisation:
        """The task `TREATMENT_DESIGN`."""
        levels = self.view.factor_levels(self.formula.in_terms)
        columns = coded_columns(self.formula.terms, levels, has_intercept=True, worded=self.view.worded)
        intercept = Column()
        return Standardisation(Design((intercept, *columns)), self.view.rows, centres=True)

    @cached_property
    def design(self) -> Design:
        """The standardised columns, once `TREATMENT_DESIGN` is done."""
        return self.standardisation.standardised(self.view.memory(TREATMENT_DESIGN))

    @cached_property
    def _fit(self) -> NewtonFit:
        return TreatmentFit(GlmLikelihood(self.design, self.arms), self.view.rows, is_robust=self.view.is_clustered)

    def tasks(self) -> Mapping[str, Task]:
        """Return the next task."""
        if not self.view.is_done(TREATMENT_DESIGN):
            self._check_treated_arm()
            return {TREATMENT_DESIGN: self.standardisation}
        return {TREATMENT: self._fit}

    @cached_property
    def estimates(self) -> Estimates:
        """The fitted model, once `TREATMENT` is done."""
        return self._fit.estimates(self.view.memory(TREATMENT))

    @property
    def separated_terms(self) -> list[str]:
        """The names of the terms that predict the arm of some rows with certainty."""
        positions = [position for position, reason in self.estimates.reasons.items() if reason == SEPARATED]
        terms = dict.fromkeys(self.design.columns[position].term for position in positions)
        return [label(term) for term in terms if term]

    def check(self) -> None:
        """Raise `AlgorithmError` if the finished fit gives no weights."""
        if self.estimates.deviance < _LEAST_DEVIANCE:
            problem = f"there is no overlap: the terms of propensity predict {self.name} in every row"
            raise AlgorithmError(f"{problem}, so the arms cannot be compared; remove any term that follows from it")
        if not self.estimates.has_converged:
            raise AlgorithmError(f"propensity: {NOT_CONVERGED}; look for extreme values, or use fewer terms")

    def _check_treated_arm(self) -> None:
        """Refuse ATT if the formula takes the treated arm for its reference: that is the effect in its controls."""
        if self.view.parameters.estimand != "ATT":
            return
        _, treated = self.arms.levels
        treatment = self.formula.outcome
        for variable in containing(treatment, self.view.formula.variables):
            if follows_from(variable, treatment) and self._reverses_arms(variable):
                problem = f"{self.name}={treated} counts as treated for ATT, but is the reference of {variable.text}"
                remedy = "name the untreated value in data.parameters.reference, or use one derived column in both"
                raise FormulaError(f"{problem}; {remedy}")

    def _reverses_arms(self, variable: Node) -> bool:
        """Return whether a function of the treatment alone puts the treated arm first."""
        treatment = self.formula.outcome
        keys = tuple(map(value_key, self.arms.levels))
        both = Values(np.arange(2.0), "Category", keys, is_worded=treatment.key in self.view.worded)
        values = evaluate(variable, {}, {treatment.key: both})
        if variable.key in self.view.level_rows:
            untreated, treated = values.positions(variable, self.view.levels(variable))
        else:
            untreated, treated = values.numbers(variable)
        return bool(treated < untreated)
