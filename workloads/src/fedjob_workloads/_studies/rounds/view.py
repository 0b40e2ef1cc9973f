"""The view: all that is known about a running study, read from its state. Also the base class of its sections.

The state consists of memories: one from the census, and one for each later task. The aggregator and every site build a
`View` from them in each round. So they agree on the outcome, the levels and the columns of the model without a further
message.
"""

import math
from abc import ABC, abstractmethod
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from functools import cached_property
from typing import Any, Final

from fedjob_protocol._records.site_names import site_level
from fedjob_workloads._studies.design.model_matrix import Column, Design, coded_columns
from fedjob_workloads._studies.design.outcome import OUTCOME_CODES, Outcome, PlanOutcome, outcome_of, values_of
from fedjob_workloads._studies.rounds.census import Census
from fedjob_workloads._studies.rounds.standardisation import Standardisation
from fedjob_workloads._studies.rounds.task import DONE, Memory, Task
from fedjob_workloads._tables.formula.functions import Levels
from fedjob_workloads._tables.formula.tree import SITE, FormulaError, Node

CENSUS: Final = "census"
"""The name of the census's memory."""
DESIGN: Final = "design"
"""The name of the task that standardises the model's columns."""
FOLLOW_UP: Final = "follow-up"
"""The name of the task that summarises the times of a survival model."""


class View:
    """A view of a study's state, which aggregator and sites derive alike. Any use may raise `FormulaError`."""

    def __init__(self, census: Census, memories: Mapping[str, Memory], room: float = 1.0) -> None:
        self.room = room
        """The share of their usual points that curves may keep. It is below 1 if a plan's results are too large."""
        self.census = census
        self.selection = census.selection
        self.parameters = self.selection.parameters
        self.formula = self.selection.formula
        self._memories = memories
        self.counts = memories[CENSUS]
        """The totals of the census."""
        _offered, _eligible, analysed = self.counts["rows"]
        self.rows = int(analysed)
        """The number of analysed rows of all sites."""
        self.sites = tuple(map(int, self.counts["sites"]))
        """The clients that have rows. In a project, all clients, unless the study asks for effects of single sites."""
        self.site_count = int(self.counts.get("site_count", len(self.sites)))
        """The number of clients that have rows."""
        self.clearance = census.clearance
        """In a project: the verdict of its sites, with the figures that none of them sends."""

        self.is_outdated = "dependent" not in self.counts
        """True if a release before 0.6.0 has taken the census. The tasks then stay those of that release."""
        self.is_clustered = self.formula.cluster is not None or bool(self.counts.get("dependent"))
        """True with ``cluster()``, and if ``data.parameters.group`` shows that patients have several rows."""
        self.is_robust = self.is_clustered or self.parameters.has_robust_errors
        """True if the standard errors come from the sandwich estimator, which does not rely on the model's variance."""
        if self.is_outdated and self.parameters.family.has_poisson_variance:
            self.is_robust = self.is_clustered or self.parameters.robust or bool(self.parameters.propensity)

        # These are true if all sites consent. Each still checks its own policy before it answers.
        refuses_event_times, refuses_quantiles = self.counts["refusals"]
        self.has_event_times = not refuses_event_times
        self.has_quantiles = not refuses_quantiles
        self.has_score_groups = not self.counts.get("ungrouped", 1)

        keys = [variable.key for variable in self.selection.variables]
        is_factor, is_worded, is_date = self.counts["kinds"]
        self.factors = _flagged(keys, is_factor)
        """The keys of the categorical variables."""
        self.worded = _flagged(keys, is_worded)
        """The keys of the variables whose 1 and 0 are yes and no in a site's file."""
        self.dates = _flagged(keys, is_date)
        self.codes = _flagged(OUTCOME_CODES, self.counts["codes"])
        """The kinds of numbers that the outcome has, such as ``0``, ``1`` or ``fraction``."""
        self.level_rows = census.level_rows(self.counts)
        """By the key of a variable: the number of rows with each of its levels, or -1 if a site withholds that."""
        self.lacks_groups = census.lacks_groups(self.level_rows)
        """True if a site withholds the groups of ``by``, so that nothing is divided by them."""

    @cached_property
    def gaps(self) -> dict[str, int]:
        """By the key of a required variable: the eligible rows with an empty cell."""
        missing, undefined = self.counts["gaps"]
        return dict(zip((node.key for node in self.selection.required), missing - undefined, strict=True))

    @property
    def has_related_times(self) -> bool:
        """True if rows of one cluster are at risk together, which Greenwood's variance and score tests ignore."""
        return bool(self.memory(FOLLOW_UP).get("overlaps"))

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

    def factor_levels(self, variables: Iterable[Node]) -> dict[str, Levels]:
        """Return the levels of the factors among some variables, by their keys. ``.site`` is a factor."""
        keys = self.factors | {SITE}
        return {variable.key: self.levels(variable) for variable in variables if variable.key in keys}

    @property
    def stratum_count(self) -> int:
        """The number of combinations of the levels in ``strata()``."""
        return math.prod(len(self.levels(node)) for node in self.formula.strata)

    @cached_property
    def outcome(self) -> Outcome:
        """The model, and the coding of its outcome."""
        levels = self._outcome_levels
        return outcome_of(self.selection, levels, self.codes, self.plan_outcome, ordered=self.census.ordered)

    @cached_property
    def plan_outcome(self) -> PlanOutcome:
        """The outcome in all models of the plan, or in the only one."""
        return self.census.plan_outcome or PlanOutcome(
            values=values_of(self._outcome_levels, self.codes),
            is_worded=self.formula.outcome.key in self.worded,
            has_whole_file=self.parameters.subset is None,
        )

    @property
    def _outcome_levels(self) -> Levels | None:
        variable = self.formula.outcome
        # An outcome of numbers has levels too if the study is ordinal, or names the values that are the event.
        is_coded = self.selection.has_coded_outcome and variable.key in self.level_rows
        return self.levels(variable) if is_coded or variable.key in self.factors else None

    @cached_property
    def standardisation(self) -> Standardisation:
        """The task `DESIGN`. Cox, ordinal and stratified models have a baseline in place of the intercept."""
        formula = self.formula
        has_baseline = not self.outcome.family.has_intercept or formula.has_site_intercepts
        levels = self.factor_levels(formula.in_terms)
        has_constant = formula.has_intercept or has_baseline
        columns = coded_columns(formula.terms, levels, has_intercept=has_constant, worded=self.worded)
        if not columns and not has_constant:
            raise FormulaError("the formula has neither a term nor an intercept; add one")
        if formula.has_intercept and not has_baseline:
            intercept = Column()
            columns = (intercept, *columns)
        return Standardisation(Design(columns, formula.offsets), self.rows, centres=has_constant)

    @cached_property
    def design(self) -> Design:
        """The standardised columns of the formula, once `DESIGN` is done."""
        return self.standardisation.standardised(self.memory(DESIGN))


def _flagged(names: Iterable[str], flags: Iterable[float]) -> set[str]:
    return {name for name, flag in zip(names, flags, strict=True) if flag}


@dataclass
class Section(ABC):
    """A part of the results, with the tasks that it takes. The study ends when no section has an open task."""

    view: View

    def tasks(self) -> Mapping[str, Task]:
        """Return each task whose inputs are ready, by a name without a dot. The study skips those that have ended."""
        return {}

    @abstractmethod
    def results(self) -> Mapping[str, Any]:
        """Return the fields of `StudyResult` that this section fills, once all tasks have ended."""

    def warnings(self) -> Iterable[str]:
        """Return the reasons to distrust the results. The report prints them, so they must state no small count."""
        return ()

    def notes(self) -> Iterable[str]:
        """Return the limits of this section's results, such as a figure that a site's policy rules out."""
        return ()
