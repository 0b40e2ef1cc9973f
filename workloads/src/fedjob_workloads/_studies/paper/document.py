"""The content of a study's report, beyond the fields that the operator's `Report` declares.

The records of methods are *extra* fields, in plain JSON, so that a method needs no line here.
"""

from enum import StrEnum
from typing import Any

from pydantic import ConfigDict, Field
from typing_extensions import override

from fedjob_operator._report.document import DRAWN, Coefficient, Report
from fedjob_protocol.wire import Answer, is_absent
from fedjob_workloads._studies.paper.exhibits import Exhibit
from fedjob_workloads._studies.paper.labels import Labels, labels_of, with_answers


class Place(StrEnum):
    """The places for a method's tables and figures, in the order of the page."""

    OVERVIEW = "Overview"
    """After Table 1, and before the first model of a plan."""
    DESIGN = "Design"
    """At the start of a model."""
    OUTCOMES = "Outcomes"
    """After the survival curves."""
    EFFECTS = "Effects"
    """Before the coefficients."""
    TERMS = "Terms"
    """After the coefficients."""
    CHECKS = "Checks"
    """After the tests and the effects by site."""


class PlacedExhibit(Answer):
    """A table or figure, with its place on the page."""

    place: Place
    exhibit: Exhibit


class Paper(Report):
    """The report of a study."""

    model_config = ConfigDict(extra="allow")

    exhibits: tuple[PlacedExhibit, ...] = Field(default=(), exclude=True)
    derived: dict[str, str] | None = Field(default=None, exclude_if=is_absent)
    """The definition of each derived column."""
    labels: dict[str, str] | None = Field(default=None, exclude_if=is_absent)
    """The study's words for columns and their values."""
    units: dict[str, str] | None = Field(default=None, exclude_if=is_absent)
    """The study's unit for each column."""
    failure: str | None = Field(default=None, exclude_if=is_absent)
    """The reason why a model of a plan could not be fitted."""
    models: "dict[str, Paper] | None" = Field(default=None, exclude_if=is_absent)
    """The further models of a plan by name. The other fields describe the main one."""
    conditions: dict[str, str] = Field(default={}, exclude=True)
    """For a variable within an interaction: the group to which its own coefficients apply, as "where sex is male"."""
    outcome: str = Field(default="", exclude=True)
    """The outcome or event, with its label."""
    time_axis: str = Field(default="", exclude=True)
    is_weighted: bool = Field(default=False, exclude=True)
    is_total_hidden: bool = Field(default=False, exclude=True)
    """True if the rows in the files and outside the subset are hidden, although neither count need be small."""
    is_further: bool = Field(default=False, exclude=True)
    """True for a further model of a plan."""
    unshared: dict[str, list[dict[str, Any]]] = Field(default={}, exclude=True)
    """Records that no format has, by the name of their list. Python gives them to the owner of the run."""

    @classmethod
    def of(cls, report: Report) -> "Paper":
        """Return a report as a paper. One that an earlier release has pickled is a plain `Report`."""
        return report if isinstance(report, cls) else cls.model_construct(**dict(report))

    def exhibits_at(self, *places: str) -> list[Exhibit]:
        """Return the methods' tables and figures at some places."""
        return [placed.exhibit for placed in self.exhibits if placed.place in places]

    @property
    def words(self) -> Labels:
        """The user's labels and units."""
        return labels_of(self.labels or {}, self.units or {})

    @property
    def lacks_survival_errors(self) -> bool:
        """True if the Kaplan-Meier curves have no intervals, as with clusters."""
        return any(point.survival and point.standard_error is None for curve in self.survival for point in curve.points)

    @property
    def crude_by_term(self) -> dict[str, Coefficient]:
        """The estimates from each term alone."""
        return {coefficient.term: coefficient for coefficient in self.crude or ()}

    @property
    @override
    def listed_terms(self) -> list[Coefficient]:
        """The terms, with one line for each spline that a figure shows. Its p value is that of the joint test."""
        joint = {test.name: test.p for test in self.tests or ()}
        lines = []
        for term in self.terms:
            name = term.column or ""
            whole = Coefficient(term=self.words.noun(name), column=name, reason=DRAWN, p=joint.get(name))
            if not (term.is_spline and term.contrast == "curve"):
                lines.append(term)
            elif whole not in lines:
                lines.append(whole)
        return lines

    def arm(self, level: str) -> str:
        """Return a value of ``by`` as a heading."""
        return self.words.value(self.baseline.by, level) if self.baseline and self.baseline.by else level

    @override
    def titled(self, column: str) -> str:
        """Return a column with the user's label and unit, or else with those of the files."""
        title = self.words.title(column)
        return super().titled(column) if title == column else title

    @override
    def level_title(self, column: str, level: str) -> str:
        return self.words.level(column, level)

    @override
    def term_title(self, term: Coefficient) -> str:
        column = term.column or ""
        return ", ".join(filter(None, (self.words.title(column), term.contrast, self.conditions.get(column))))

    @override
    def printed_term(self, term: Coefficient) -> str:
        if term.column and (self.labels or self.units):
            return self.term_title(term)
        return ", ".join(filter(None, (with_answers(term.term), self.conditions.get(term.column or ""))))
