"""Turn the stored effects of a treatment into the records of a report, and hide those that restate small counts.

A standardised risk is close to an arm's share of events, and its error tells the arm's size: 2 % with an error of 1.4 %
means 2 events in 100 rows. The difference and the ratio together give both risks, so all three are hidden as one.
Effects on the model's scale follow from the coefficients, which a report always shows.

A `Comparison` has the figures of all arms in all rows, in one subgroup, or at one time.
"""

import math
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any, Final

from fedjob_operator._report.document import HIDDEN
from fedjob_operator._report.suppression import is_revealing
from fedjob_protocol.wire import Answer
from fedjob_workloads._studies.paper.by_arm import has_hidden
from fedjob_workloads._studies.paper.document import Paper
from fedjob_workloads._studies.paper.exhibits import interval_text
from fedjob_workloads._studies.paper.wording import Wording
from fedjob_workloads._studies.schemas.effects import Comparison, TreatmentEffects
from fedjob_workloads._tables.paper.coefficients import wald_figures
from fedjob_workloads._tables.schemas.estimates import Effect

DIFFERENCE: Final = "difference"
RATIO: Final = "ratio"
_LARGEST_EXPONENT: Final = 300.0


class ArmFigure(Answer):
    """A mean or risk under one arm, or a contrast of that arm with the reference."""

    term: str
    """The treatment with the arm, such as `arm=b`."""
    measure: str
    """`mean` or `risk`; their `difference` or `ratio`; or the model's own ratio, such as `odds ratio`."""
    level: str
    """The arm."""
    reference: str | None = None
    """The arm that it is compared with."""
    time: float | None = None
    """In a Cox model: the time of the risks."""
    estimate: float | None = None
    """On the natural scale, so a ratio is not its logarithm."""
    standard_error: float | None = None
    """On the same scale."""
    low: float | None = None
    """The lower limit of the 95 % interval."""
    high: float | None = None
    """Its upper limit."""
    p: float | None = None
    """For a contrast: the two-sided p value of no effect."""
    reason: str | None = None
    """The reason why there is no estimate."""


def plain_figures(effect: Effect) -> dict[str, Any]:
    """Return an estimate with Wald's interval and p value, or its reason."""
    if effect.estimate is None or effect.standard_error is None:
        return {"reason": effect.reason}
    return wald_figures(effect.estimate, effect.standard_error, effect.degrees_of_freedom)


def ratio_figures(logarithm: Effect) -> dict[str, Any]:
    """Return the figures of a ratio, given its logarithm."""
    figures = plain_figures(logarithm)
    if "estimate" in figures:
        figures |= {name: _exp(figures[name]) for name in ("estimate", "low", "high")}
        figures["standard_error"] *= figures["estimate"]
    return figures


def risk_figures(risk: Effect) -> dict[str, Any]:
    """Return the figures of a risk, whose interval is that of its log odds, and so stays between 0 and 1."""
    figures = plain_figures(risk)
    if risk.estimate is None or not 0 < risk.estimate < 1:
        return figures
    complement = 1 - risk.estimate
    odds = wald_figures(
        math.log(risk.estimate / complement), figures["standard_error"] / risk.estimate / complement, None
    )
    return figures | {name: 1 / (1 + _exp(-odds[name])) for name in ("low", "high")}


def _exp(exponent: float) -> float:
    return math.exp(max(-_LARGEST_EXPONENT, min(exponent, _LARGEST_EXPONENT)))


@dataclass(frozen=True)
class ShownEffects:
    """The effects of one model, as its report may show them."""

    stored: TreatmentEffects
    words: Wording
    paper: Paper

    @property
    def has_risks(self) -> bool:
        """True if the means are probabilities of an event."""
        return bool(self.words.result.events) and (self.words.is_survival or self.paper.ratio != "rate ratio")

    @property
    def quantity(self) -> str:
        """The word for a standardised figure."""
        return "risk" if self.has_risks else "mean"

    @property
    def treatment(self) -> str:
        """The treatment, for a sentence."""
        return self.words.names.noun(self.stored.treatment.variable)

    @property
    def arms(self) -> list[str]:
        """The arms, in words that stand alone."""
        return [self.words.names.value(self.stored.treatment.variable, arm) for arm in self.stored.arms]

    @property
    def has_small_arm(self) -> bool:
        """True if an arm has too few rows for any figure of its own."""
        return (self.stored.smallest_arm or self.words.result.flow.analysed) < self.paper.min_cell

    def figures(self, comparison: Comparison) -> Iterator[ArmFigure]:
        """Yield the means, the differences, the ratios and the effects on the model's scale."""
        names = self.words.names
        variable = self.stored.treatment.variable
        levels = [names.level_of(variable, arm) for arm in self.stored.arms]
        hidden = {"reason": HIDDEN} if self._is_revealing(comparison) else None

        def figure(measure: str, level: str, figures: dict[str, Any]) -> ArmFigure:
            fields = figures | ({"p": None} if measure == self.quantity else {"reference": levels[0]})
            term = f"{names.shown(variable)}={level}"
            return ArmFigure(term=term, measure=measure, level=level, time=comparison.time, **fields)

        is_linear = self.paper.ratio is None  # its differences are on the model's scale
        of_mean = risk_figures if self.has_risks and not is_linear else plain_figures
        for level, mean in zip(levels, comparison.means, strict=False):
            yield figure(self.quantity, level, hidden or of_mean(mean))
        for level, difference in zip(levels[1:], comparison.differences, strict=False):
            yield figure(DIFFERENCE, level, hidden if hidden and not is_linear else plain_figures(difference))
        for level, ratio in zip(levels[1:], comparison.log_ratios, strict=False):
            yield figure(RATIO, level, hidden or ratio_figures(ratio))
        for level, ratio in zip(levels[1:], comparison.on_model_scale, strict=False):
            yield figure(self.paper.ratio or DIFFERENCE, level, ratio_figures(ratio))

    def heading(self, measure: str) -> str:
        """Return the name of a measure in a table, with its unit."""
        if self.has_risks:
            headings = {"risk": "Risk, %", DIFFERENCE: "Risk difference, % points", RATIO: "Risk ratio"}
        else:
            unit = self.words.names.unit(self.words.result.outcome.variable)
            suffix = f", {unit}" if unit else ""
            headings = {"mean": f"Mean{suffix}", DIFFERENCE: f"Difference{suffix}", RATIO: "Ratio of means"}
        return headings.get(measure, measure.capitalize())

    def scaled(self, figure: ArmFigure) -> list[float | None]:
        """Return an estimate and its limits in the unit of its `heading`."""
        factor = 100 if self.has_risks and figure.measure in ("risk", DIFFERENCE) else 1
        return [None if value is None else factor * value for value in (figure.estimate, figure.low, figure.high)]

    def text(self, figure: ArmFigure) -> str:
        """Return a figure for a table."""
        return "hidden" if figure.reason == HIDDEN else interval_text(*self.scaled(figure))

    def _is_revealing(self, comparison: Comparison) -> bool:
        min_count = self.paper.min_cell
        if min_count <= 1:
            return False
        if self.has_small_arm or comparison.rows < min_count:
            return True
        if self.words.is_survival:  # its curves show each event anyway
            return False
        return self._table_has_few_events or any(
            self._count_behind(mean) < min_count - 0.5 for mean in comparison.means
        )

    @property
    def _table_has_few_events(self) -> bool:
        """True if the table by arm hides the events, since a group has few or no rows with or without one."""
        table = self.paper.baseline
        true = self.words.result.baseline
        if not table or not table.events or not true or not has_hidden(table.events):
            return False
        groups = [(self.words.result.flow.analysed, true.events), *((each.rows, each.events) for each in true.groups)]
        counts = ([events, rows - events] for rows, events in groups if events is not None)
        return any(is_revealing(each, self.paper.min_cell) for each in counts)

    def _count_behind(self, mean: Effect) -> float:
        """Return the smallest count that a reader could work out from a mean and its error."""
        fit = self.words.result.regression
        if mean.estimate is None or mean.standard_error is None or fit is None:
            return math.inf
        if not mean.standard_error:  # all rows have the same outcome
            return 0
        variance = mean.standard_error**2
        if self.has_risks:
            rows = mean.estimate * (1 - mean.estimate) / variance
            return rows * min(mean.estimate, 1 - mean.estimate)
        if self.paper.ratio:  # the total of Poisson counts
            return mean.estimate**2 / variance
        if fit.residual_deviation and fit.site_deviation is None and fit.clusters is None:
            return fit.residual_deviation**2 / variance
        return math.inf


def missing_legend(figures: list[ArmFigure]) -> str:
    """Return the sentences below a table that explain its missing figures."""
    reasons = dict.fromkeys(figure.reason for figure in figures if figure.reason)
    return "".join(
        f" A figure is {HIDDEN}." if reason == HIDDEN else f" Not estimable: {reason}." for reason in reasons
    )
