"""The records and cells that the topics on a time to an event share: probabilities at times, hazard ratios and tests.

They hide what the survival curves hide. A group of a few rows has no figures, since those would list its times, and a
group whose size Table 1 hides has no numbers at risk. A *level* is a value of ``by``, or ``None`` for all rows.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any

from fedjob_operator._report.numerals import count_text, effect_text, p_clause, p_text
from fedjob_protocol._tables.fit import HypothesisTest
from fedjob_protocol.wire import Answer
from fedjob_workloads._studies.paper.caveats import conditions
from fedjob_workloads._studies.paper.curves import ALL
from fedjob_workloads._studies.paper.document import Paper
from fedjob_workloads._studies.paper.estimates import coefficient
from fedjob_workloads._studies.paper.exhibits import TextTable, table_row
from fedjob_workloads._studies.paper.wording import Wording
from fedjob_workloads._studies.schemas.result import TableOne
from fedjob_workloads._studies.schemas.survival import Cause, HazardEffect, ProbabilityAt


class Probability(Answer):
    """A group's probability at a time."""

    group: str
    """A value of `by`, or `all`."""
    time: float
    """In the unit of the formula's time."""
    estimate: float | None = None
    """From 0 to 1; `None` after the group's follow-up has ended."""
    standard_error: float | None = None
    """The standard error of the probability."""
    low: float | None = None
    """The lower limit of the 95 % confidence interval, which is symmetric on the log scale."""
    high: float | None = None
    """Its upper limit."""
    at_risk: int | None = None
    """The rows at risk at a stated time, unless Table 1 hides the size of the group."""


class HazardRatio(Answer):
    """A coefficient of a further Cox model."""

    term: str
    """As in `coefficients`."""
    estimate: float | None = None
    """The logarithm of the hazard ratio."""
    standard_error: float | None = None
    """The standard error of that logarithm."""
    low: float | None = None
    """The lower limit of its 95 % confidence interval."""
    high: float | None = None
    """The upper limit."""
    p: float | None = None
    """The two-sided p value."""
    reason: str | None = None
    """The reason why there is no estimate."""


@dataclass(frozen=True)
class CurveGroups:
    """The groups of the curves, as far as a report may show them."""

    words: Wording
    report: Paper

    def name(self, level: str | None) -> str:
        """Return a group as the records and Table 1 name it."""
        return ALL if level is None else self.words.names.level_of(self._by, level)

    def title(self, level: str | None) -> str:
        """Return a group for a heading or a legend."""
        return "All" if level is None else self.words.names.value(self._by, level)

    def is_shown(self, level: str | None) -> bool:
        """Return whether a group has enough rows for a curve."""
        result = self.words.result
        sizes = (group.rows for group in (result.baseline or TableOne()).groups if group.level == level)
        return next(sizes, result.flow.analysed) >= self.report.min_cell

    def at_risk(self, level: str | None, count: int) -> int | None:
        """Return a number at risk, unless the size of its group is hidden."""
        if self.report.baseline is None:
            return None
        sizes = self.report.baseline.rows
        size = sizes.overall if level is None else sizes.groups.get(self.name(level))
        return count if size and size.count is not None else None

    def fields(self, stated: ProbabilityAt) -> dict[str, Any]:
        """Return the fields of a `Probability`."""
        shown = {"group": self.name(stated.group), "at_risk": self.at_risk(stated.group, stated.at_risk)}
        return stated.model_dump(by_alias=False) | shown

    def table(self, subject: str, stated: Sequence[ProbabilityAt], legend: str) -> TextTable:
        """Return the table of some probabilities at the stated times."""
        rows = []
        for each in sorted(stated, key=lambda each: each.time):
            at_risk = count_text(self.at_risk(each.group, each.at_risk))
            rows.append(table_row(time_text(each.time), self.title(each.group), at_risk, _percentages(each)))
        return TextTable(
            caption=f"{subject} at stated times",
            columns=(self.words.time_axis, "Group", "At risk", "Percent (95 % CI)"),
            rows=tuple(rows),
            legend=f"{legend} CI: confidence interval.",
            text_columns=2,
            is_printed=True,
        )

    @property
    def _by(self) -> str:
        return self.words.by or ""


def cause_title(cause: Cause, words: Wording) -> str:
    """Return the values of the outcome that make up a cause."""
    return " or ".join(words.names.value(words.result.outcome.variable, level) for level in cause.levels)


def hazard_fields(hazard: HazardEffect, words: Wording) -> dict[str, Any]:
    """Return the fields of a `HazardRatio`."""
    term = coefficient(hazard.parts, hazard.effect, words.names)
    return {name: getattr(term, name) for name in HazardRatio.model_fields}


def hazard_title(hazard: HazardEffect, words: Wording) -> str:
    """Return a coefficient with its comparison, such as "arm, drug vs placebo, where age is 0"."""
    variables = " \N{MULTIPLICATION SIGN} ".join(words.names.title(part.variable) for part in hazard.parts)
    term = coefficient(hazard.parts, hazard.effect, words.names)
    condition = conditions(words).get(term.column or "")
    return ", ".join(filter(None, (variables, term.contrast, condition)))


def is_spline(hazard: HazardEffect) -> bool:
    """Return whether a coefficient belongs to a spline. It means nothing alone, so tables leave it out."""
    return any(part.basis for part in hazard.parts)


def hazard_cells(hazard: HazardEffect, words: Wording) -> tuple[str, str]:
    """Return a hazard ratio with its interval, and its p value."""
    term = coefficient(hazard.parts, hazard.effect, words.names)
    return effect_text(term, ratio="hazard ratio"), p_text(term.p)


def missing_estimates(hazards: Sequence[HazardEffect], words: Wording) -> list[str]:
    """Return a sentence for each reason why a table lacks some estimates."""
    reasons = dict.fromkeys(hazard.effect.reason for hazard in hazards)
    sentences = [f"Not estimable: {words.names.text(reason)}." for reason in reasons if reason]
    if any(map(is_spline, hazards)):
        sentences.append("The estimates are adjusted for the formula's splines, which are not shown.")
    return sentences


def statistic_text(test: HypothesisTest) -> str:
    """Format the statistic of a test with its degrees of freedom, as in "F(2, 197) = 4.31"."""
    symbol = "F" if test.method == "F" else "χ²"
    degrees = [str(count) for count in (test.degrees_of_freedom, test.residual_degrees_of_freedom) if count]
    return f"{symbol}({', '.join(degrees)}) = {test.statistic:.2f}"


def outcome_of_test(test: HypothesisTest) -> str:
    """Format a test within a sentence."""
    return f"{statistic_text(test)}, {p_clause(test.p)}"


def time_text(time: float) -> str:
    """Format a stated time with all its digits."""
    return f"{time:.10g}"


def _percentages(stated: ProbabilityAt) -> str:
    if stated.estimate is None:
        return "not followed"
    decimals = 1 if 0.01 <= stated.estimate <= 0.99 or stated.estimate in (0, 1) else 2
    estimate = f"{100 * stated.estimate:.{decimals}f}"
    if not stated.standard_error or stated.low is None or stated.high is None:
        return estimate
    return f"{estimate} ({100 * stated.low:.{decimals}f} to {100 * stated.high:.{decimals}f})"
