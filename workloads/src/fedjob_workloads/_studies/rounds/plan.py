"""The state of a study after its census, and the sections that it then works through."""

from abc import ABC, abstractmethod
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from functools import cached_property
from typing import Any, Final

from fedjob_protocol._formula.functions import Levels
from fedjob_protocol._formula.tree import SITE, FormulaError, Node
from fedjob_protocol._schemas.study_parameters import COX, ORDINAL
from fedjob_protocol._schemas.study_result import site_level
from fedjob_workloads._studies.design.model_matrix import Column, Design, coded_columns
from fedjob_workloads._studies.design.outcome import OUTCOME_CODES, Outcome, outcome_of
from fedjob_workloads._studies.rounds.census import Census
from fedjob_workloads._studies.rounds.standardisation import Standardisation
from fedjob_workloads._studies.rounds.task import DONE, Memory, Task

CENSUS: Final = "census"
DESIGN: Final = "design"


class Plan:
    """A view of a study's state, which aggregator and sites derive alike. Its members raise `FormulaError`."""

    def __init__(self, census: Census, memories: Mapping[str, Memory]) -> None:
        self.selection = selection = census.selection
        self.census, self._memories = census, memories
        self.parameters, self.formula, self.counts = selection.parameters, selection.formula, memories[CENSUS]
        self.rows = int(self.counts["rows"][-1])
        self.sites = tuple(map(int, self.counts["sites"]))
        """The clients that have rows."""
        self.has_event_times, self.has_quantiles = (not refused for refused in self.counts["refusals"])
        """Whether all sites have given their consent. Each still checks its own before it answers."""
        self.factors, self.worded, self.dates = (
            {node.key for node, flag in zip(selection.variables, flags, strict=True) if flag}
            for flags in self.counts["kinds"]
        )
        self.codes = {code for code, flag in zip(OUTCOME_CODES, self.counts["codes"], strict=True) if flag}
        self.level_rows = census.level_rows(self.counts)

    def memory(self, task: str) -> Memory:
        """Return the memory of a task."""
        return self._memories.get(task, {})

    def is_done(self, task: str) -> bool:
        """Return whether a task has ended."""
        return DONE in self.memory(task)

    def levels(self, variable: Node) -> Levels:
        """Return the levels that occur of a factor, a stratum, ``by`` or ``.site``, with the reference first."""
        if variable.is_constant(SITE):
            return tuple(map(site_level, self.sites))
        if variable.key not in self.level_rows:
            raise FormulaError(f"the levels of {variable.text} are not known; state them in factor(x, levels = c(…))")
        return tuple(self.level_rows[variable.key])

    @cached_property
    def outcome(self) -> Outcome:
        """The model, and the coding of its outcome."""
        variable = self.formula.outcome
        is_coded = bool(self.parameters.positive) or self.parameters.model == ORDINAL
        has_levels = variable.key in self.factors or (is_coded and variable.key in self.level_rows)
        return outcome_of(self.selection, self.levels(variable) if has_levels else None, self.codes)

    @cached_property
    def standardisation(self) -> Standardisation:
        """The task `DESIGN`. Cox and ordinal models have a baseline in place of the intercept."""
        formula, has_baseline = self.formula, self.outcome.model in (COX, ORDINAL)
        variables = {variable for term in formula.terms for variable in term}
        levels = {each.key: self.levels(each) for each in variables if each.key in self.factors or each.key == SITE}
        centres = formula.has_intercept or has_baseline
        columns = coded_columns(formula.terms, levels, has_intercept=centres, worded=self.worded)
        if not (columns or centres):
            raise FormulaError("the formula has neither a term nor an intercept; add one")
        intercept = (Column(),) if formula.has_intercept and not has_baseline else ()
        return Standardisation(Design((*intercept, *columns), formula.offsets), self.rows, centres)

    @cached_property
    def design(self) -> Design:
        """The standardised columns of the formula, once `DESIGN` is done."""
        return self.standardisation.standardised(self.memory(DESIGN))


@dataclass
class Section(ABC):
    """A part of the results, with the tasks that it takes. The study ends when no section has an open task."""

    plan: Plan

    def tasks(self) -> Mapping[str, Task]:
        """Return the tasks that can have begun, by names without a dot. Those that have ended are not asked."""
        return {}

    @abstractmethod
    def results(self) -> Mapping[str, Any]:
        """Return its fields of `StudyResult`."""

    def warnings(self) -> Iterable[str]:
        """Return what makes its results doubtful. The report prints them, so they state no small count."""
        return ()

    def notes(self) -> Iterable[str]:
        """Return the limits of its results."""
        return ()
