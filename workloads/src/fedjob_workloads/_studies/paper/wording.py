"""Name a study's model, outcome and effects in words, for the title, the tables and the methods of its report.

`Wording` joins the manifest's ``settings``, the aggregator's stored ``result``, and the ``names`` that spell its
columns and values as the sites' files do.
"""

import re
from collections.abc import Iterable
from contextlib import suppress
from dataclasses import dataclass
from functools import cached_property
from typing import Final

from fedjob_operator._report.document import Report
from fedjob_operator._report.job_results import JobResults
from fedjob_protocol._tables.keys import value_key
from fedjob_protocol._tables.summary import NO, YES
from fedjob_protocol.declaration import ModelTraits
from fedjob_workloads._studies.paper.names import Names
from fedjob_workloads._studies.schemas.families import family_traits
from fedjob_workloads._studies.schemas.parameters import StudyParameters
from fedjob_workloads._studies.schemas.result import StudyResult
from fedjob_workloads._studies.schemas.selection import Selection
from fedjob_workloads._tables.formula.functions import unwrapped
from fedjob_workloads._tables.formula.parser import parse
from fedjob_workloads._tables.formula.terms import Formula, label
from fedjob_workloads._tables.formula.tree import SITE, FormulaError, Node

_DIVIDED_DAYS: Final = {r"365(\.2\d*)?": "years", r"30\.4\d*": "months"}
"""The unit of a time by its divisor, as in ``days / 365.25``."""


@dataclass(frozen=True)
class Wording:
    """A complete study, with the phrases that its sentences share."""

    job_results: JobResults
    settings: StudyParameters
    result: StudyResult
    names: Names
    earlier: tuple["Wording", ...] = ()
    """For a further model of a plan: the models before it, beginning with the main one."""
    main_report: Report | None = None
    """For a further model of a plan: what the main one shows."""

    @cached_property
    def columns(self) -> list[str]:
        """The keys of the columns that a dot in a formula can stand for."""
        preparation = self.job_results.preparation
        return [feature.key for feature in preparation.features] if preparation else []

    @cached_property
    def selection(self) -> Selection:
        """The variables of the model."""
        return self.settings.selection(self.columns)

    @property
    def formula(self) -> Formula:
        """The parsed formula, in which a dot is replaced by the columns that it stands for."""
        return self.selection.formula

    @property
    def client_rows(self) -> dict[int, int]:
        """The analysed rows of each client that has any; empty under masks, and if a plan has further rows."""
        stored = dict(enumerate(self.result.flow.by_client or ()))
        sizes = stored or {update.client: update.examples for update in self.job_results.final.contributors}
        if self.job_results.hides_rows or (self.result.flow.sites and sum(sizes.values()) != self.result.flow.analysed):
            return {}
        return {client: rows for client, rows in sizes.items() if rows}

    @property
    def may_have_tiny_site(self) -> bool:
        """True if the sites' numbers of rows are unknown, and no rule of a project has ruled out a small one."""
        clearance = self.job_results.clearance
        return clearance.is_exception if clearance else not self.client_rows

    @property
    def site_count(self) -> int:
        """The number of sites that have analysed rows."""
        with_rows = [update for update in self.job_results.final.contributors if update.examples]
        return self.result.flow.sites or len(self.client_rows or with_rows)

    @property
    def by(self) -> str | None:
        """The variable whose groups are the arms."""
        return label((self.selection.by,)) if self.selection.by else None

    @cached_property
    def subsets(self) -> tuple[Node | None, ...]:
        """The conditions that all analysed rows meet: the model's own, and that of its project's sample."""
        samples = (site.summary.sample for site in self.job_results.survey.sites)
        of_project = next((sample.subset for sample in samples if sample), None)
        with suppress(FormulaError):  # a site may have shortened a long one
            return self.settings.subset, parse(of_project) if of_project else None
        return (self.settings.subset,)

    @property
    def title(self) -> str:
        """The title of the report, such as "Logistic regression of died = yes"."""
        outcome = self.event_title or self.outcome_title
        weights = ", with propensity weights" if self.settings.propensity else ""
        if not self.is_survival:
            return f"{self.model} of {outcome}{weights}"
        if self.formula.terms:
            return f"{self.model} of the time to {outcome}{weights}"
        return f"Time to {outcome}"

    @property
    def model_name(self) -> str:
        """The model as a manifest names it. The result counts that of Fine and Gray as a Cox model."""
        return str(self.settings.model) if self.settings.family.models_subdistribution else self.result.model

    @property
    def family(self) -> ModelTraits:
        """The traits of the model."""
        return family_traits(self.model_name)

    @property
    def model(self) -> str:
        """The kind of regression."""
        return self.family.title

    @property
    def outcome(self) -> str:
        """The column or expression that the formula explains."""
        return self.name_of(self.formula.outcome)

    @property
    def event(self) -> str | None:
        """The outcome with the values that count as the event; ``None`` if the outcome has no event."""
        if not self.result.events:
            return None
        values = self.outcome_values(self.result.events, " or ")
        is_condition = values == "TRUE" and not self.result.outcome.column  # such as status == 2
        return self.outcome if is_condition else f"{self.outcome} = {values}"

    @property
    def outcome_title(self) -> str:
        """The outcome with the user's label and unit."""
        return self.names.title(self.outcome)

    @property
    def event_title(self) -> str | None:
        """The event with the user's labels: that of its value, or that of a yes-or-no outcome."""
        events = self.result.events
        if not events:
            return None
        values = self.outcome_titles(events, " or ")
        noun = self.names.noun(self.outcome)
        is_yes = value_key(values) == YES
        if values != self.outcome_values(events, " or ") and value_key(values) not in (YES, NO):
            return values
        if noun == self.outcome:
            return self.event
        return noun if is_yes else f"{noun} = {values}"

    @property
    def is_survival(self) -> bool:
        """True if the outcome is the time to an event."""
        return bool(self.time)

    @property
    def time(self) -> str:
        """The name of the survival time; empty if the formula has none."""
        return self.name_of(self.formula.time) if self.formula.time else ""

    @property
    def time_axis(self) -> str:
        """The label of an axis of survival times."""
        noun = self.names.noun(self.time)
        if noun == self.time:
            unit = self._time_unit or self.time
            return "Time" if unit.lower() == "time" else f"Time ({unit})"
        return f"{noun} ({self._time_unit})" if self._time_unit else noun

    @property
    def _time_unit(self) -> str:
        time = unwrapped(self.formula.time) if self.formula.time else None
        divisor = time.arguments[1].text if time and time.is_call("/") else ""
        implied = (unit for pattern, unit in _DIVIDED_DAYS.items() if re.fullmatch(pattern, divisor))
        return self.names.unit(self.time) or next(implied, "")

    def moment(self, time: float) -> str:
        """Return a survival time in words, such as "5 years"."""
        return f"{time:g} {self._time_unit}" if self._time_unit else f"time {time:g}"

    @property
    def ratio(self) -> str | None:
        """The meaning of the exponential of a coefficient, such as "odds ratio", if it has one."""
        if self.settings.competing and not self.family.models_subdistribution:
            return "cause-specific hazard ratio"
        return "risk ratio" if self._estimates_risks else self.family.ratio

    @property
    def predictor(self) -> str:
        """The scale of the intercept, such as "log odds"; empty if it is that of the outcome."""
        return "log risk" if self._estimates_risks else self.family.predictor

    @property
    def _estimates_risks(self) -> bool:
        """True for a Poisson regression of a yes-or-no outcome without an offset for the time at risk."""
        return self.family.has_poisson_variance and bool(self.result.events) and not self.formula.offsets

    @property
    def cluster(self) -> str | None:
        """The name of the unit by which the errors are clustered."""
        if self.formula.cluster:
            return self.name_of(self.formula.cluster)
        fit = self.result.regression
        return "patient" if fit and fit.errors == "Clustered" else None

    def name_of(self, node: Node) -> str:
        """Return the name of a variable of the formula."""
        return "site" if node.is_constant(SITE) else self.names.shown(label((node,)))

    def outcome_values(self, keys: Iterable[str], separator: str) -> str:
        """List values of the outcome as the files spell them."""
        return separator.join(self.names.level(self.result.outcome.column, key) for key in keys)

    def outcome_titles(self, keys: Iterable[str], separator: str) -> str:
        """List values of the outcome with the user's labels."""
        return separator.join(self.names.labels.level(self.outcome, self.outcome_values([key], "")) for key in keys)

    def is_self_explaining(self, name: str) -> bool:
        """Return whether a draft has named an expression in ``by``, which the report calls by that expression."""
        noun = self.names.noun(name)
        return name.startswith("by_") and any(
            (each.alias, each.definition) == (name, noun) for each in self.settings.derived
        )

    def explained(self, name: str) -> str:
        """Return a variable for the Methods, with the name that formulas use, as in "Weight gain (wt82_71, kg)"."""
        noun = self.names.noun(name)
        unit = self.names.unit(name)
        is_repeated = name.lower() in (noun.lower(), unit.lower()) or self.is_self_explaining(name)
        details = ", ".join(filter(None, ("" if is_repeated else name, unit)))
        return f"{noun} ({details})" if details else noun
