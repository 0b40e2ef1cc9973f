"""The title, footnotes and methods of a formula. Each sentence depends on what the report has."""

from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from functools import cached_property
from typing import Final

from fedjob_operator._report.document import HIDDEN, Report
from fedjob_operator._report.job_results import JobResults
from fedjob_operator._report.protection import protection
from fedjob_protocol._formula.terms import Formula, label
from fedjob_protocol._formula.tree import SITE, Node
from fedjob_protocol._registry.model_traits import model_traits
from fedjob_protocol._schemas.study_parameters import ORDINAL, StudyParameters
from fedjob_protocol._schemas.study_result import StudyResult
from fedjob_workloads._studies.paper.names import Names
from fedjob_workloads._studies.paper.recoding import recoding

_TESTS: Final = {"F": "F tests", "LikelihoodRatio": "likelihood-ratio tests"}


@dataclass(frozen=True)
class Wording:
    """The words for one result."""

    study: JobResults
    settings: StudyParameters
    result: StudyResult
    names: Names

    @cached_property
    def formula(self) -> Formula:
        """The parts of the formula."""
        features = self.study.preparation.features if self.study.preparation else ()
        return self.settings.selection(feature.key for feature in features).formula

    @property
    def event(self) -> str | None:
        """The outcome with the values that count as the event."""
        if not self.result.events:
            return None
        outcome, values = self._name(self.formula.outcome), self._values(self.result.events, " or ")
        return outcome if values == "TRUE" and not self.result.outcome.column else f"{outcome} = {values}"

    @property
    def time(self) -> str:
        """The survival time."""
        return self._name(self.formula.time) if self.formula.time else ""

    @property
    def scale(self) -> tuple[str | None, str]:
        """The meaning of the exponential of a coefficient, and that of the intercept."""
        traits = model_traits(self.result.model)
        if self.result.model == ORDINAL:
            return "common odds ratio", ""
        is_risk = traits.ratio == "rate ratio" and self.result.events and not self.formula.offsets
        return ("risk ratio", "log risk") if is_risk else (traits.ratio, traits.predictor)

    @property
    def title(self) -> str:
        """The model with its outcome."""
        if self.time:
            return f"{self._model} of the time to {self.event}" if self.formula.terms else f"Time to {self.event}"
        return f"{self._model} of {self.event or self._name(self.formula.outcome)}"

    @property
    def omissions(self) -> tuple[str, ...]:
        """The effects of secure sums on the report."""
        return ("With secure aggregation, there is no table of characteristics by site.", *self._unmasked())

    def caveats(self, report: Report) -> Iterator[str]:
        """Yield what a reader needs beside the estimates."""
        if report.crude and len(self.formula.terms) > 1:
            yield "A crude estimate is from the same rows, without the other terms."
        if any(item.reason == HIDDEN for item in report.crude or ()):
            yield f"It is hidden if it would give away a count below {report.min_cell}."
        yield from self._interactions(report.ratio)
        if any(item.level and not item.reference and item.estimate is not None for item in report.coefficients):
            yield "Without an intercept, a level that has no reference shows its own baseline, not a comparison."
        if any(item.is_spline for item in report.coefficients):
            yield "The coefficients of a spline have no meaning one by one."
        if self.result.model == ORDINAL:
            yield f"A ratio above 1 means higher values of {self._name(self.formula.outcome)}."

    def methods(self, report: Report) -> str:
        """Return a line for each paragraph: the data, the analysis, and the computation."""
        paragraphs = (
            [*self._rows(report), *self._outcome(report), *recoding(self.study.job)],
            [*_description(report), *self._fit(), *self._errors(), *self._further(report)],
            [*self._software(report)],
        )
        return "\n".join(map(" ".join, paragraphs))

    @property
    def _model(self) -> str:
        return "Proportional-odds regression" if self.result.model == ORDINAL else model_traits(self.result.model).title

    def _name(self, node: Node) -> str:
        return "site" if node.is_constant(SITE) else self.names.shown(label((node,)))

    def _values(self, keys: Iterable[str], joint: str) -> str:
        return joint.join(self.names.level(self.result.outcome.column, key) for key in keys)

    def _unmasked(self) -> Iterator[str]:
        has_term = any(node.is_constant(SITE) for term in self.formula.terms for node in term)
        if has_term or self.result.heterogeneity:
            yield "The study asked for effects of single sites, which masks do not hide."

    def _interactions(self, ratio: str | None) -> Iterator[str]:
        fitted = self.result.regression.coefficients if self.result.regression else ()
        terms = [[*map(self.names.spelt, each.parts)] for each in fitted]
        mains, clauses = {parts[0].variable: parts[0] for parts in terms if len(parts) == 1}, []
        for name in mains:
            others = {part.variable: part for parts in terms if name in (p.variable for p in parts) for part in parts}
            del others[name]
            bases = (f"{key} is {part.reference or self.names.level(part.column, '0')}" for key, part in others.items())
            if others and all(part.level is None or part.reference for part in others.values()):
                clauses.append(f"of {name} holds where {' and '.join(bases)}")
        if clauses:
            yield f"Because of the interaction, the adjusted estimate {', and that '.join(clauses)}."
        products = [parts for parts in terms if len(parts) > 1]
        if products and all(part.variable in mains for parts in products for part in parts):
            yield f"An interaction's estimate is a {f'ratio of {ratio}s' if ratio else 'difference between effects'}."

    def _rows(self, report: Report) -> Iterator[str]:
        flow, count = report.flow, report.site_count
        kind = "simulated site" if all(site.summary.is_partition for site in self.study.survey.sites) else "site"
        yield f"We analysed {self.result.flow.analysed:,} observations from {count} {kind}{'s' * (count != 1)}."
        if report.model and (clusters := report.model.clusters or 0) >= report.min_cell:
            yield f"They formed {clusters:,} clusters; the tables count observations."
        if self.settings.subset:
            yield f"Observations were eligible if {self.settings.subset.text}."
        if flow and flow.incomplete != 0:
            lost = f"fewer than {report.min_cell}" if flow.incomplete is None else f"{flow.incomplete:,}"
            yield f"We excluded {lost} others with a missing value in the model (complete-case analysis)."
        else:
            yield "None was excluded for missing values."

    def _outcome(self, report: Report) -> Iterator[str]:
        name, others = self._name(self.formula.outcome), self.result.other_levels
        events = f" ({report.flow.events:,} events)" if report.flow and report.flow.events else ""
        if self.time:
            start = f", with entry at {self._name(self.formula.start)}" if self.formula.start else ""
            yield f"The outcome was the time ({self.time}{start}) to {self.event}{events}; other times were censored."
        elif self.event:
            rest = f", as opposed to {self._values(others, ' or ')}" if self.result.outcome.column else ""
            yield f"The event was {self.event}{events}{rest}."
        else:
            yield f"The outcome was {name}{', ordered as ' * bool(others)}{self._values(others, ' < ')}."

    def _fit(self) -> Iterator[str]:
        formula, is_linear = self.formula, model_traits(self.result.model).has_dispersion
        if self.time and not formula.terms:
            yield f"The formula {self.settings.formula.text} has no covariates."
            return
        how = "least squares" if is_linear else "maximum likelihood"
        if formula.has_random_intercept:
            how = "restricted maximum likelihood" if is_linear else f"{how} with adaptive quadrature"
            how += ", with a random intercept for each site"
        if self.time:
            how = "maximum partial likelihood, with Efron's method for ties"
        yield f"{self._model} was fitted by {how}; in R's notation, the model was {self.settings.formula.text}."
        if self.settings.has_dot:
            yield f"Its terms were {', '.join(':'.join(map(self._name, term)) for term in formula.terms)}."
        if formula.strata:
            yield f"The baseline hazard was stratified by {' and '.join(map(self._name, formula.strata))}."
        if any(len(term) == 1 and term[0].is_constant(SITE) for term in formula.terms):
            yield "The site (.site) was a fixed effect."
        if grid := self.settings.time_grid:
            yield f"Wherever sites added sums by time, times were rounded up to multiples of {grid:g}."

    def _errors(self) -> Iterator[str]:
        if not (fit := self.result.regression) or not fit.coefficients:
            return
        if cluster := self.formula.cluster:
            yield f"Standard errors were robust to clustering by {self._name(cluster)} (sandwich estimator, HC0)."
        elif fit.errors == "Robust":
            yield "Standard errors were robust (sandwich estimator, HC0)."
        else:
            yield "Standard errors were model-based."
        law = "t" if any(each.adjusted.degrees_of_freedom for each in fit.coefficients) else "normal"
        yield (
            f"We report {self.scale[0] or 'coefficient'}s with Wald 95 % confidence intervals and two-sided p values "
            f"from the {law} distribution, without correction for multiple tests."
        )

    def _further(self, report: Report) -> Iterator[str]:
        if report.tests:
            how = _TESTS.get(report.tests[0].method, "Wald tests")
            yield f"Interactions and terms with several coefficients were tested jointly by {how}."
        if report.survival:
            test = ", and compared by the log-rank test" if report.log_rank else ""
            yield f"Survival was estimated by the Kaplan\N{EN DASH}Meier method with Greenwood's variance{test}."
        if report.proportional_hazards:
            yield "Proportional hazards were checked by score tests of a linear change of each effect with time."
        if any(each.test for each in report.site_effects or ()):
            yield (
                f"The effect of {self.settings.by} was also estimated at each site; these estimates were combined by "
                "inverse variance and by the method of DerSimonian and Laird, and compared by Cochran's Q and I²."
            )

    def _software(self, report: Report) -> Iterator[str]:
        yield f"The analysis used fedjob {self.result.version}, which fits the pooled model from the sites' sums."
        yield from protection(self.study)
        if report.omissions:
            yield from self._unmasked()
        yield f"The tables omit counts below {report.min_cell}, and the cells that would reveal them."


def _description(report: Report) -> Iterator[str]:
    variables = report.baseline.variables if report.baseline else ()
    kinds = {
        "mean (standard deviation)": any(each.numbers for each in variables),
        "median (quartiles)": any(each.numbers and each.numbers.overall.median is not None for each in variables),
        "number (percentage)": any(each.levels for each in variables),
    }
    if variables:
        *first, last = (name for name, applies in kinds.items() if applies)
        yield f"Characteristics are given as {', '.join(first)}{' or ' * bool(first)}{last}."
    if report.baseline and any(each.standardised_difference is not None for each in variables):
        pairs = ", averaged over all pairs" if len(report.baseline.rows.groups) > 2 else ""
        yield f"The groups of {report.baseline.by} were compared by standardised mean differences{pairs}."
