"""Name a study's model, outcome and effects in words, for the title, the tables and the methods of its report.

`Wording` joins the manifest's ``settings``, the aggregator's stored ``result``, and the ``names`` that spell its
columns and values as the sites' files do. A *key* is such a name in normalised spelling.
"""

from collections.abc import Iterable
from dataclasses import dataclass
from functools import cached_property
from typing import Final, NamedTuple

from fedjob_operator._report.job_results import JobResults
from fedjob_protocol._formula.terms import Formula, label
from fedjob_protocol._formula.tree import SITE, Node
from fedjob_protocol._registry.model_traits import model_traits
from fedjob_protocol._schemas.study_parameters import FINE_GRAY, NEGATIVE_BINOMIAL, ORDINAL, StudyParameters
from fedjob_protocol._schemas.study_result import StudyResult
from fedjob_workloads._studies.paper.names import Names


class _ModelWords(NamedTuple):
    title: str
    ratio: str | None
    predictor: str = ""


_MODELS: Final = {
    ORDINAL: _ModelWords("Proportional-odds regression", "common odds ratio"),
    FINE_GRAY: _ModelWords("Fine\N{EN DASH}Gray regression", "subdistribution hazard ratio"),
    NEGATIVE_BINOMIAL: _ModelWords("Negative binomial regression", "rate ratio", "log rate"),
}
"""The models that only studies have. The registry names the others."""


@dataclass(frozen=True)
class Wording:
    """A complete study, with the phrases that its sentences share."""

    job_results: JobResults
    settings: StudyParameters
    result: StudyResult
    names: Names

    @cached_property
    def formula(self) -> Formula:
        """The parsed formula, in which a dot is replaced by the columns that it stands for."""
        preparation = self.job_results.preparation
        features = preparation.features if preparation else ()
        return self.settings.selection(feature.key for feature in features).formula

    @property
    def title(self) -> str:
        """The title of the report, such as "Logistic regression of died = yes"."""
        if not self.is_survival:
            return f"{self.model} of {self.event or self.outcome}"
        if self.formula.terms:
            return f"{self.model} of the time to {self.event}"
        return f"Time to {self.event}"

    @property
    def model(self) -> str:
        """The kind of regression."""
        return self._model_words.title

    @property
    def _model_words(self) -> _ModelWords:
        traits = model_traits(self.result.model)
        return _MODELS.get(self.result.model) or _ModelWords(traits.title, traits.ratio, traits.predictor)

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
        return f"Time: {self.time}"

    @property
    def ratio(self) -> str | None:
        """The meaning of the exponential of a coefficient, such as "odds ratio", if it has one."""
        return "risk ratio" if self._estimates_risks else self._model_words.ratio

    @property
    def predictor(self) -> str:
        """The scale of the intercept, such as "log odds"; empty if it is that of the outcome."""
        return "log risk" if self._estimates_risks else self._model_words.predictor

    @property
    def _estimates_risks(self) -> bool:
        """True for a Poisson regression of a yes-or-no outcome without an offset for the time at risk."""
        has_rates = model_traits(self.result.model).ratio == "rate ratio"
        return has_rates and bool(self.result.events) and not self.formula.offsets

    def name_of(self, node: Node) -> str:
        """Return the name of a variable of the formula."""
        return "site" if node.is_constant(SITE) else self.names.shown(label((node,)))

    def outcome_values(self, keys: Iterable[str], separator: str) -> str:
        """List values of the outcome as the files spell them."""
        return separator.join(self.names.level(self.result.outcome.column, key) for key in keys)
